package migrations

// Privileges returns who may do what with each object of the schema.
var Privileges = readPrivileges

// CheckBackups is what Up asks before it changes anything.
var CheckBackups = checkBackups
