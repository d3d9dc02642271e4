package pgerr

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	noSuchStatement    = "26000"
	duplicateStatement = "42P05"
	// checksCachedPlan is the server's routine that reports "cached plan must not change result type". Its SQLSTATE is
	// that of any feature that isn't supported.
	checksCachedPlan = "RevalidateCachedQuery"
)

// These are the fixes of the errors that BadPreparedStatement reports.
const (
	unkeptStatement = "the pooler doesn't keep prepared statements: set PgBouncer's max_prepared_statements to 500, " +
		"or remove default_query_exec_mode from {setting}"
	changedResult = "a column's type has changed since a statement was prepared: try again, as relays do by themselves. " +
		"If you use PgBouncer, first run RECONNECT in its console. Then restart the relays, " +
		"so that they use prepared statements again"
)

// BadPreparedStatement reports whether a session lacks a prepared statement, has it twice, or has an outdated one.
func BadPreparedStatement(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (pg.Code == noSuchStatement || pg.Code == duplicateStatement || pg.Routine == checksCachedPlan)
}
