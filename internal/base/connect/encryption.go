package connect

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/jackc/pgservicefile"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/setting"
)

// requireTLS removes the driver's attempts without TLS at other hosts than this one, unless the user has asked for them.
// Without sslmode, the driver follows each attempt with TLS by one without, so whoever declines TLS gets the password.
func requireTLS(config *pgconn.Config, connString string) {
	if sslMode(connString) == "prefer" {
		return
	}
	before := &pgconn.FallbackConfig{Host: config.Host, Port: config.Port, TLSConfig: config.TLSConfig}
	var kept []*pgconn.FallbackConfig
	for _, way := range config.Fallbacks {
		downgrade := way.TLSConfig == nil && before.TLSConfig != nil && way.Host == before.Host && way.Port == before.Port
		if !downgrade || setting.Loopback(way.Host) {
			kept = append(kept, way)
		}
		before = way
	}
	config.Fallbacks = kept
}

// sslMode returns the sslmode that the user has set, or "". The driver doesn't tell its default from a choice.
// See https://www.postgresql.org/docs/current/libpq-pgservice.html for the precedence.
func sslMode(connString string) string {
	return cmp.Or(parameter(connString, "sslmode"), serviceSettings(connString)["sslmode"], os.Getenv("PGSSLMODE"))
}

// serviceSettings returns the entry of the service file that a connection string uses, or nil.
func serviceSettings(connString string) map[string]string {
	name := cmp.Or(parameter(connString, "service"), os.Getenv("PGSERVICE"))
	if name == "" {
		return nil
	}
	home, _ := os.UserHomeDir() // the driver has reported a file that can't be read
	path := cmp.Or(parameter(connString, "servicefile"), os.Getenv("PGSERVICEFILE"), filepath.Join(home, ".pg_service.conf"))
	file, err := pgservicefile.ReadServicefile(path)
	if err != nil {
		return nil
	}
	service, err := file.GetService(name)
	if err != nil {
		return nil
	}
	return service.Settings
}
