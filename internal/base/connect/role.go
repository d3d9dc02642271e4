package connect

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// This file decides as which role a connection works. The package's comment has the rule.

// namesRole reports whether the connection string, or weir's own settings, choose the role.
func namesRole(settings map[string]string, config *pgx.ConnConfig) bool {
	_, named := settings["role"]
	return named || strings.Contains(config.RuntimeParams["options"], "role")
}

// defaultRoleSQL returns an expression that switches to the role of ALTER ROLE … SET role, or else to the login, and
// returns the setting. Setting NULL undoes what another client of a pooler has left in the session. local is as for
// settings.
func defaultRoleSQL(local string) string {
	return fmt.Sprintf(`
CASE WHEN pg_catalog.set_config('role', NULL, %[1]s) OPERATOR(pg_catalog.=) 'none' THEN 'none'
     WHEN pg_catalog.has_schema_privilege(SESSION_USER, pg_catalog.to_regnamespace('weir'), 'USAGE')
          AND NOT pg_catalog.has_schema_privilege(pg_catalog.to_regnamespace('weir'), 'USAGE')
     THEN pg_catalog.set_config('role', 'none', %[1]s)
     ELSE pg_catalog.current_setting('role') END`, local)
}

// withRole adds the choice of the role to the columns that make the settings, unless these have it.
func (s *server) withRole(settings, local string) string {
	if s.hasRole {
		return settings
	}
	return settings + ", " + defaultRoleSQL(local)
}

// roleSQL returns an expression for the setting role with which weir works. It changes nothing beyond its transaction.
func (s *server) roleSQL() string {
	if s.hasRole {
		return literal(s.more["role"])
	}
	return defaultRoleSQL("true")
}

// DirectAsLogin is Direct for replication, which needs the login's own attribute REPLICATION. So it ignores
// ALTER ROLE … SET role.
func DirectAsLogin(ctx context.Context, url string, more map[string]string, change func(*pgx.ConnConfig)) (*pgx.Conn, error) {
	config, err := parse(url)
	if err != nil {
		return nil, err
	}
	s := newServer(url, config.ConnConfig, more)
	if !s.hasRole {
		s.more["role"] = "none"
		s.hasRole = true
	}
	return s.connectDirectly(ctx, config.ConnConfig, change)
}
