package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/redact"
)

// Load reads and validates the settings. Its error joins one *Error for each problem. Of a Config that is returned with an error,
// only Log may be used: it says how to write the error.
func Load(s Sources) (*Config, error) {
	c := defaults()
	c.types, c.secrets, c.driver = s.Types, s.Secrets, map[string]string{}
	for _, pair := range s.Env {
		switch name, value, _ := strings.Cut(pair, "="); name {
		case "PGPASSWORD", "PGSSLPASSWORD":
			s.Secrets.Add(value)
		case "HOME", "PGPASSFILE", "PGSERVICEFILE", "PGSSLCERT", "PGSSLKEY", "PGSSLROOTCERT":
			c.driver[name] = value
		}
	}
	o := &overlay{Config: c, env: environment(s.Env), flags: s.Flags}
	c.file = cmp.Or(s.File, o.env[fileVariable])
	delete(o.env, fileVariable)
	text, err := read(&c.file)
	if err != nil {
		o.errs = append(o.errs, err)
	}
	o.name = c.file
	o.checkTypes()
	o.all(text)
	if s.TestDatabase != "" {
		c.useTestDatabase(s.TestDatabase)
	}
	c.dropUnsafe(s.Unused)
	c.resolve()
	if len(o.errs) == 0 {
		o.errs = c.validate()
	}
	if !s.TakeOldNames || len(o.errs) > 0 {
		for _, old := range c.oldNames {
			o.errs = append(o.errs, old)
		}
	}
	return c, errors.Join(o.errs...)
}

// Sources says where Load finds the settings.
type Sources struct {
	// Types are what lanes can send to.
	Types []exporter.Type
	// File is the YAML file. Defaults to the one that WEIR_CONFIG names, then to weir.yaml if it exists.
	File string
	// Env is the environment, as returned by os.Environ.
	Env []string
	// Flags are settings from the command line. If several set the same path, the last one wins.
	Flags []Flag
	// Secrets learns every secret that is found, even those in invalid settings. Optional.
	Secrets *redact.Secrets
	// Unused are the connections that the caller never opens.
	Unused Unused
	// TestDatabase makes production's settings fit for an application's tests. It takes the place of all their databases,
	// and the lanes get no secrets. Optional.
	TestDatabase DSN
	// TakeOldNames makes old names of settings no error, for a caller that lists Config.OldNames as steps of an upgrade.
	// Their values have no effect, so it must do nothing else if there are any.
	TakeOldNames bool
}

// DefaultFile is read from the working directory if no other file is named.
const DefaultFile = "weir.yaml"

// checkTypes refuses types whose sections couldn't be told apart.
func (o *overlay) checkTypes() {
	seen := []string{"type", "order", "horizon"}
	for _, t := range o.types {
		if !laneName.MatchString(t.Name) || slices.Contains(seen, t.Name) {
			o.refuse(Origin{}, "", fmt.Sprintf("%q isn't a valid name for an exporter's type, "+
				"or two types have that name: rename the type in this program's code", t.Name))
		}
		seen = append(seen, t.Name)
	}
}

// resolve replaces values that stand for other ones.
func (c *Config) resolve() {
	c.replication = c.Replication
	if c.Database.ReplicationURL == "" {
		c.Database.ReplicationURL = c.Database.URL
	}
	for _, address := range []*string{&c.HTTP.Listen, &c.HTTP.Webhooks, &c.HTTP.Console.Listen, &c.Usage.Ingest.Listen} {
		if *address == "off" {
			*address = ""
		}
	}
	c.Subscriptions.NoteProviders(c.Bills)
	if c.Usage.CustomersView() != "" { // a tenant that the view lacks is unknown
		for name, m := range c.Usage.Meters {
			m.Customers = "table"
			c.Usage.Meters[name] = m
		}
	}
}

// read returns the file's text. Without a name it tries DefaultFile, and leaves name empty if that doesn't exist.
func read(name *string) ([]byte, error) {
	optional := *name == ""
	if optional {
		*name = DefaultFile
	}
	text, err := readFile(*name, settingsSize)
	if optional && errors.Is(err, os.ErrNotExist) {
		*name = ""
		return nil, nil
	}
	shown := shownPath(*name)
	if err != nil {
		return nil, &Error{Problem: fmt.Sprintf("configuration file %s: %v: choose another file with --config or %s", shown, reason(err), fileVariable)}
	}
	if err := guarded(*name); err != nil {
		return nil, &Error{Problem: fmt.Sprintf("configuration file %s isn't safe: %v", shown, err)}
	}
	return text, nil
}
