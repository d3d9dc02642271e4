package follow

// ValueSQL returns the SQL by which the triggers read a meter's value from a row of the table whose entry has a name.
func (s Settings) ValueSQL(name, meter string) string { return s.mapping(name, meter).Value }
