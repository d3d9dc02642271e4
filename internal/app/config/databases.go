package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Listed is one of several databases that bill to the same accounts. Its key in the file is its label.
type Listed struct {
	// Connection string of the database, as in database.url.
	URL DSN `yaml:"url"`
	// Connection string for reading this database's write-ahead log, as in database.replication_url. Defaults to url.
	ReplicationURL DSN `yaml:"replication_url"`
	// Connection string for the console, as in http.console.database_url. Defaults to url.
	ConsoleURL DSN `yaml:"console_url"`
	// Name of this database's replication slot. Empty: replication.slot, an underscore and the label, as in weir_eu, so
	// that databases on one server get different slots.
	Slot string `yaml:"slot"`
	// Whether relays poll this database instead of using a replication slot. Each slot reads the whole server's
	// write-ahead log, so poll if many databases share a server.
	Poll bool `yaml:"poll"`
	// Name of the group of relays that serves this database. A relay serves it if its relay.group is this name, or is
	// empty.
	Group string `yaml:"group"`
}

// Labels returns the labels of all databases in the order of the file, or nil if the settings have no list. The first one keeps
// what is known of the providers' accounts, and its relays compare the sums of all.
func (c *Config) Labels() []string { return c.labels }

// Label returns which database these settings are for, or "" if they have no list or are for all of it.
func (c *Config) Label() string { return c.label }

// Several reports whether other databases bill to the same accounts.
func (c *Config) Several() bool { return len(c.labels) > 1 }

// First reports whether these settings are for the first database, or the only one.
func (c *Config) First() bool { return len(c.labels) == 0 || c.label == c.labels[0] }

// Served returns the labels of the databases that a relay with these settings delivers from.
func (c *Config) Served() []string {
	if c.label != "" {
		return []string{c.label}
	}
	return slices.DeleteFunc(slices.Clone(c.labels), func(label string) bool {
		return c.Relay.Group != "" && c.Databases[label].Group != c.Relay.Group
	})
}

// For returns the settings of one listed database: its entry takes the place of database and replication.
func (c *Config) For(label string) *Config {
	one, d := *c, c.Databases[label]
	one.label = label
	one.Database.URL, one.Database.ReplicationURL = d.URL, cmp.Or(d.ReplicationURL, d.URL)
	one.HTTP.Console.DatabaseURL = d.ConsoleURL
	one.Replication = c.replication
	one.Replication.Enabled = c.replication.Enabled && !d.Poll
	one.Replication.Slot = cmp.Or(d.Slot, c.replication.Slot+"_"+label)
	return &one
}

// Pick is For with a label that a person has typed.
func (c *Config) Pick(label string) (*Config, error) {
	switch {
	case len(c.labels) == 0:
		return nil, fmt.Errorf("there is no database %s: the configuration has no section databases", redact.Quote(label))
	case !slices.Contains(c.labels, label):
		return nil, fmt.Errorf("there is no database %s: %s", redact.Quote(label), c.Choices())
	}
	return c.For(label), nil
}

// Choices names the first labels, for a message.
func (c *Config) Choices() string { return "the configuration lists " + Some(c.labels) }

// Some names the first of many labels, for a message.
func Some(labels []string) string {
	const most = 10
	text := strings.Join(labels[:min(most, len(labels))], ", ")
	if len(labels) > most {
		text += fmt.Sprintf(" and %d more", len(labels)-most)
	}
	return text
}

// Path returns the setting that gives this database its url or replication_url.
func (c *Config) Path(key string) string {
	if c.label == "" {
		return "database." + key
	}
	return "databases." + c.label + "." + key
}

func (c *Config) validateDatabases(wrong *setting.Problems) {
	if len(c.labels) == 0 {
		wrong.Check(c.Relay.Group == "", "relay.group",
			"selects entries of the section databases, which is missing: add that section, or remove relay.group")
		return
	}
	wrong.Check(c.Database.URL == "" && c.Database.ReplicationURL == "", "database.url",
		"can't be used together with databases: move it into that list, or use --database LABEL with --database-url")
	wrong.Check(c.HTTP.Console.DatabaseURL == "", "http.console.database_url", "can't be used together with databases: set console_url in each entry of that list")
	wrong.Check(len(c.Served()) > 0, "relay.group", "no database has the group %s: set it in databases, or remove relay.group", c.Relay.Group)
	first := map[DSN]string{}
	for _, label := range c.labels {
		one, at := c.For(label), setting.Path("databases."+label)
		d := one.Database
		wrong.Check(d.URL != "", at+".url", "is missing: set it, or %s", setting.Text(variable("databases", label, "url")))
		if other, twice := first[d.URL]; twice && d.URL != "" {
			wrong.Check(false, at+".url", "is also the URL of %s: list each database once", setting.Text(other))
		}
		first[d.URL] = label
		one.validateConnections(wrong)
		if c.Replication.Validate() == nil && one.Replication.Enabled {
			wrong.Check(one.Replication.Validate() == nil, at+".slot", "%s can't name a slot: use up to 63 characters from a to z, 0 to 9 and _", one.Replication.Slot)
		}
	}
}
