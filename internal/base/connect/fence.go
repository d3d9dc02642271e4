package connect

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// This file finds out whether a server is fenced. The package's comment has the rule.

// readOnlySetting is the setting that fences a server.
const readOnlySetting = "default_transaction_read_only"

// ErrFenced is returned for a server or a database that refuses writes by default; of several hosts, the next one is
// tried. Test with errors.Is.
var ErrFenced error = fencedError{}

type fencedError struct{}

func (fencedError) Error() string {
	return "the server is read-only (" + readOnlySetting + " is on); weir waits for a primary that takes writes"
}

func (fencedError) Fix() string {
	return "if another server is the primary now, point database.url at that server. Otherwise find out why this server was " +
		"made read-only, such as a full disk. Relays continue by themselves once a server takes writes"
}

// readOnlyByDefaultSQL is the setting as the server, the database and the role have it: on or off. Until the transaction
// ends, it undoes what weir or another client of a pooler has set in the session.
const readOnlyByDefaultSQL = `pg_catalog.set_config('` + readOnlySetting + `', NULL, true)`

// readOnlySourceSQL says where that setting comes from if it is on, and is NULL otherwise.
const readOnlySourceSQL = `CASE WHEN ` + readOnlyByDefaultSQL + `::boolean THEN (SELECT source FROM pg_catalog.pg_settings ` +
	`WHERE name OPERATOR(pg_catalog.=) '` + readOnlySetting + `') END`

// overridesFence reports whether the parameters of a connection string turn the setting off.
func overridesFence(params map[string]string) bool {
	return slices.Contains([]string{"off", "false", "no", "0"}, strings.ToLower(params[readOnlySetting]))
}

// isFenced judges the answer to readOnlySourceSQL. A role that is read-only itself, such as a dashboard's, may still read.
func (s *server) isFenced(source string) bool {
	ofRole := slices.Contains([]string{"user", "database user", "client"}, source)
	s.readOnlyRole.Store(ofRole)
	return source != "" && s.heedsFence()
}

func (s *server) heedsFence() bool { return !s.overridesFence && !s.readOnlyRole.Load() }

// setsReadOnly reports whether weir or the connection string makes the setting. Its value then says nothing of the server.
func (s *server) setsReadOnly() bool { return s.more[readOnlySetting] != "" }

// readOnlySQL says whether a transaction through a pooler has to be read-only: on or off.
func (s *server) readOnlySQL() string {
	if s.setsReadOnly() {
		return literal(s.more[readOnlySetting])
	}
	return readOnlyByDefaultSQL
}

// sawDefault replaces the pool's connections if one of them has found the server fenced. The greeting of the next one
// does the rest.
func (s *server) sawDefault(readOnly string) (fenced bool) {
	fenced = readOnly == "on" && s.heedsFence()
	if fenced {
		s.stale()
	}
	return fenced
}

// checkReported looks for a fence without a statement: the server reports a change of the setting with its next answer.
// A pooler tells only the client that happens to have the session.
func (s *server) checkReported(pg *pgconn.PgConn) {
	if !s.pooled.Load() && !s.setsReadOnly() {
		s.sawDefault(pg.ParameterStatus(readOnlySetting))
	}
}

// answers takes the place of a pool's ping. It finds a fence even in a session that weir has made read-only, and then
// closes the connection.
func (s *server) answers(ctx context.Context, conn *pgx.Conn) bool {
	results, err := conn.PgConn().Exec(ctx, "SELECT "+readOnlyByDefaultSQL).ReadAll()
	if err != nil || len(results) != 1 || len(results[0].Rows) != 1 {
		return false
	}
	if s.sawDefault(string(results[0].Rows[0][0])) {
		_ = conn.Close(ctx)
		return false
	}
	return true
}
