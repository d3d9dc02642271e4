package migrations

// Privileges returns who may do what with each object of the schema.
var Privileges = readPrivileges

// CheckBackups is what Up asks before it changes anything.
var CheckBackups = checkBackups

// AnotherBuild returns the last statement of an upgrade by a build that has the same version as this one, and other
// objects. changes has the SQL of each object that differs by its kind and name, or "" if that build lacks it.
func AnotherBuild(digest string, changes map[string]string) string {
	r := replacement{Version: Latest(), Digest: digest, RefuseRelays: refuseUpgradeSQL}
	for _, o := range currentSource().replaceable() {
		if sql, differs := changes[o.ID()]; differs {
			o.SQL = sql
		}
		if o.SQL != "" {
			r.Objects = append(r.Objects, o)
		}
	}
	return block(DefaultLockTimeout, render("replace.sql", r))
}
