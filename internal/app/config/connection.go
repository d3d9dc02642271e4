package config

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/setting"
)

// connection returns what is wrong with a connection string.
func (c *Config) connection(dsn DSN) error {
	if dsn == "" {
		return nil
	}
	const form = "write postgres://user:password@host:port/database, and escape special characters in the password as %XX"
	if at := torn(dsn.Reveal()); at != "" && strings.Contains(dsn.Reveal(), "://") {
		return fmt.Errorf("contains an unescaped %s that seems to belong to the password: write it as %%%02X; %s", at, at, form)
	}
	if err := c.checkFiles(dsn); err != nil {
		return err
	}
	settings, err := pgx.ParseConfig(dsn.Reveal())
	if err != nil {
		return fmt.Errorf("%v is not a connection string: %s", dsn, form) // the parser's own message may quote the password
	}
	c.secrets.Add(settings.Password) // it may come from a password file
	return nil
}

// checkFiles returns an error if the driver must not read one of a connection string's files.
func (c *Config) checkFiles(dsn DSN) error {
	// The driver would block on a pipe, read a device forever, and believe a file that others may change.
	for _, name := range dsn.files(c.driver) {
		switch _, err := readGuarded(name, settingsSize); {
		case err == nil, errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		default:
			return fmt.Errorf("needs the file %s: %w", shownPath(name), reason(err))
		}
	}
	return nil
}

// validateConnections checks the connection strings of the database that the settings are for.
func (c *Config) validateConnections(wrong *setting.Problems) {
	d := &c.Database
	checkError(wrong, setting.Path(c.Path("url")), c.connection(d.URL))
	if c.label != "" {
		checkError(wrong, setting.Path(c.Path("console_url")), c.connection(c.HTTP.Console.DatabaseURL))
	}
	if d.ReplicationURL != d.URL {
		checkError(wrong, setting.Path(c.Path("replication_url")), c.connection(d.ReplicationURL))
	}
}
