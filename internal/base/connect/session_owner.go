package connect

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// This file finds out whether a connection has a server session of its own. The package's comment has the rule.

// startupToken is a random application_name in a connection's startup packet. The zero value is none.
type startupToken struct {
	value string
	name  string // the application_name that it has replaced
}

// checkOwner makes a connection fail with ErrPooler unless it shows that its session is its own, or expects a pooler.
func (s *server) checkOwner(config *pgx.ConnConfig, expectsPooler bool, l *link) {
	var token startupToken
	if s.proxied.Load() && !expectsPooler {
		token = startupToken{value: "weir-" + rand.Text(), name: config.RuntimeParams["application_name"]}
		config.RuntimeParams["application_name"] = token.value
	}
	config.ValidateConnect = func(ctx context.Context, pg *pgconn.PgConn) error {
		foreign, err := s.greet(ctx, pg, token, l)
		if err != nil {
			return err
		}
		if !foreign || expectsPooler {
			l.connected(pg)
			return nil
		}
		s.proxied.Store(true)
		if token.value != "" {
			s.pooled.Store(true)
		}
		return ErrPooler
	}
}

// foreignSessionSQL returns a condition that is false if the session was started for this connection.
//
// The server's cancel key contains the pid of the session. And reset_val is the value with which a session has started:
// a pooler gives its sessions a client's name by SET, which doesn't change that.
func (t startupToken) foreignSessionSQL(pg *pgconn.PgConn) string {
	otherKey := fmt.Sprintf("pg_catalog.pg_backend_pid() OPERATOR(pg_catalog.<>) %d", int32(pg.PID()))
	if t.value == "" {
		return otherKey
	}
	return fmt.Sprintf(`%s AND NOT EXISTS (
SELECT FROM pg_catalog.pg_settings
 WHERE name OPERATOR(pg_catalog.=) 'application_name' AND reset_val OPERATOR(pg_catalog.~) %s)`, otherKey, literal(t.value))
}

// restoreName returns the settings with the application_name that the token has replaced.
func (t startupToken) restoreName(settings map[string]string) map[string]string {
	if t.value == "" {
		return settings
	}
	settings = maps.Clone(settings)
	settings["application_name"] = t.name
	return settings
}
