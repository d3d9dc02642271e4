package config

// Unused names the connections that a command never opens. Their files, such as a passfile, often belong to the relays'
// user. If such a file isn't safe or can't be read, Load leaves that connection's URL out instead of failing.
type Unused struct {
	Stream  bool // replication_url
	Console bool // the console's own URL
}

// dropUnsafe unsets each unused URL that names a file which weir must not trust, or can't read.
func (c *Config) dropUnsafe(unused Unused) {
	drop := func(isUnused bool, dsn *DSN) {
		if isUnused && *dsn != "" && (c.checkFiles(*dsn) != nil || dsn.UnreadableFile() != "") {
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
