package connect

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// This file decides when a statement can go through a pooler without BEGIN, and when even without the settings.

// implicitOpening returns the statement that makes the settings of a transaction without BEGIN.
//
// A SELECT comes too late to change the isolation level, or to allow writes. So those two calls do nothing if the mode is
// right, and otherwise fail, as when another client has left its defaults in the session.
func (s *server) implicitOpening(conn *pgx.Conn) string {
	return s.settingsSQL(conn, s.readOnlySQL()) + ", pg_catalog.set_config('transaction_isolation', 'read committed', true)"
}

// wrongMode reports whether implicitOpening has found another isolation level, or a transaction that can't write.
func wrongMode(err error) bool { return pgerr.State(err) == "25001" }

const defaultsSQL = `
SELECT pg_catalog.current_setting('transaction_isolation'),
       pg_catalog.current_setting('transaction_read_only'),
       pg_catalog.current_setting('role'),
       pg_catalog.concat(pg_catalog.current_setting('statement_timeout'),
                         pg_catalog.current_setting('transaction_timeout', true))`

// checkDefaults sets needsBegin if a pooler's session has unusual defaults. Otherwise each process would learn of them
// by an error in the server's log.
func (s *server) checkDefaults(ctx context.Context, pg *pgconn.PgConn) error {
	if s.needsBegin.Load() {
		return nil
	}
	results, err := pg.Exec(ctx, defaultsSQL+", "+s.roleSQL()).ReadAll()
	if err != nil && !hurried(ctx, err) && pgerr.State(err) != "25P04" { // transaction_timeout
		return err
	}
	if err != nil || !areUsual(results[0].Rows[0]) {
		s.needsBegin.Store(true)
	}
	if pg.IsClosed() {
		return err
	}
	return nil
}

// areUsual judges the row of defaultsSQL and roleSQL. A timeout of whole seconds leaves enough time to make the settings.
func areUsual(defaults [][]byte) bool {
	isolation := string(defaults[0])
	readOnly := string(defaults[1])
	role := string(defaults[2])
	timeouts := string(defaults[3])
	weirsRole := string(defaults[4])
	return isolation == "read committed" && readOnly == "off" && role == weirsRole && !strings.Contains(timeouts, "ms")
}

type withoutSettingsKey struct{}

// WithoutSettings lets a Pool leave out the settings that precede each statement behind a pooler. It is for a quick
// question whose answer no setting changes: one that names the schema of each function and operator, reads no table,
// and returns only integers.
func WithoutSettings(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutSettingsKey{}, true)
}

func needsSettings(ctx context.Context) bool { return ctx.Value(withoutSettingsKey{}) == nil }
