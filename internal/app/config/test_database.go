package config

import (
	"errors"
	"io/fs"
	"os"
)

// useTestDatabase applies Sources.TestDatabase. It keeps what decides a bill, and drops what only production's machines
// have: the other databases, the listeners, and the credentials of the providers.
func (c *Config) useTestDatabase(url DSN) {
	unset := defaults()
	c.Database = unset.Database
	c.Database.URL = url
	c.Databases = nil
	c.labels = nil
	c.Relay.Group = ""
	c.HTTP = unset.HTTP
	c.Tracing = unset.Tracing
	c.Usage.Ingest = unset.Usage.Ingest
	for name, lane := range c.Lanes {
		for _, h := range c.heldBy(name) {
			h.given = ""
			h.file = ""
		}
		lane.useTestMode()
	}
}

// ForgetMissingSecrets unsets each secret of a lane whose file doesn't exist on this machine.
func (c *Config) ForgetMissingSecrets(lane string) {
	for _, h := range c.heldBy(lane) {
		if _, err := os.Stat(h.file); errors.Is(err, fs.ErrNotExist) {
			h.file = ""
		}
	}
}
