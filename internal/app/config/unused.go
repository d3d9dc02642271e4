package config

// Unused names the connections that a command never opens. Their files, such as a passfile, often belong to the relays'
// user. If such a file isn't safe, Load leaves that connection's URL out instead of failing, so nothing can rely on the file.
type Unused struct {
	Stream  bool // replication_url
	Console bool // the console's own URL
}

// dropUnsafe unsets each unused URL that names a file which weir must not trust.
func (c *Config) dropUnsafe(unused Unused) {
	drop := func(isUnused bool, dsn *DSN) {
		if isUnused && *dsn != "" && c.checkFiles(*dsn) != nil {
			*dsn = ""
		}
	}
	drop(unused.Stream, &c.Database.ReplicationURL)
	drop(unused.Console, &c.HTTP.Console.DatabaseURL)
	for label, d := range c.Databases {
		drop(unused.Stream, &d.ReplicationURL)
		drop(unused.Console, &d.ConsoleURL)
		c.Databases[label] = d
	}
}
