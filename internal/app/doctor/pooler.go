package doctor

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// pooler says how to keep the plans of statements, if a pooler stands between and the URL makes no choice about them.
func (d *Doctor) pooler() {
	if !d.Database.Pooled() || strings.Contains(d.Config.Database.URL.Reveal(), "default_query_exec_mode") {
		return
	}
	d.add("pooler", Note,
		"use the server's own address, or add default_query_exec_mode=cache_statement to database.url if the pooler is "+
			"PgBouncer 1.25 or newer, with max_prepared_statements at 500 or more",
		"database.url leads through a pooler, so Postgres plans each of weir's statements again, and usage is sent later")
}

// RefusalError is a failure to connect through a pooler, with the cause that the server's catalog shows.
type RefusalError struct {
	Failure error
	// Full reports that a limit of connections is reached. Otherwise the role may not log in.
	Full bool

	cause, fix string
}

func (e *RefusalError) Error() string { return e.cause + ": " + e.Failure.Error() }
func (e *RefusalError) Unwrap() error { return e.Failure }

// Fix returns what to do.
func (e *RefusalError) Fix() string { return e.fix }

// refusalSQL reads why the server would refuse role $1 in this database. The asking session doesn't count.
const refusalSQL = `
WITH sessions AS (
    SELECT usesysid, datid
      FROM pg_stat_activity
     WHERE usesysid IS NOT NULL AND pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM pg_stat_replication)
       AND datid IS NOT NULL
)
SELECT NOT (rolcanlogin AND coalesce(rolvaliduntil > now(), true)),
       NOT rolsuper AND rolconnlimit BETWEEN 0 AND (SELECT count(*) FROM sessions WHERE usesysid = r.oid),
       NOT rolsuper AND datconnlimit BETWEEN 0 AND (SELECT count(*) FROM sessions WHERE datid = d.oid),
       NOT rolsuper AND (SELECT count(*) FROM sessions) >= current_setting('max_connections')::int
                                                          - current_setting('superuser_reserved_connections')::int,
       quote_ident(datname)
  FROM pg_roles r, pg_database d
 WHERE rolname = $1::name AND datname = current_database()`

// BehindPooler adds the cause to a failure to connect to url, if the stream's direct way to the server shows it. A pooler
// may keep to itself why the server refuses it. The result is failure, or a *RefusalError.
func BehindPooler(ctx context.Context, failure error, url, directURL string) error {
	dial, isNetwork := errors.AsType[*net.OpError](failure)
	poolerIsDown := isNetwork && dial.Op == "dial"
	serverHasSaidWhy := pgerr.State(failure) != "" && !pgerr.Disconnected(failure)
	if failure == nil || directURL == url || poolerIsDown || serverHasSaidWhy {
		return failure
	}
	pooled, err := pgconn.ParseConfig(url)
	if err != nil {
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	direct, err := connect.Open(ctx, directURL, 1, nil)
	if err != nil {
		return failure
	}
	defer direct.Close()
	var barred, roleFull, databaseFull, serverFull bool
	var database string
	err = direct.QueryRow(ctx, refusalSQL, pooled.User).Scan(&barred, &roleFull, &databaseFull, &serverFull, &database)
	refusal := &RefusalError{Failure: failure, Full: true}
	switch {
	case barred:
		refusal.Full = false
		refusal.cause = "the role " + pooled.User + " may not log in"
		refusal.fix = refusal.cause + ": ALTER ROLE " + pgx.Identifier{pooled.User}.Sanitize() + " LOGIN VALID UNTIL 'infinity'"
	case roleFull:
		refusal.cause = "too many connections for role " + pooled.User
		refusal.fix = "ALTER ROLE " + pgx.Identifier{pooled.User}.Sanitize() + " CONNECTION LIMIT -1, or set a higher limit"
	case databaseFull:
		refusal.cause = "too many connections for database " + database
		refusal.fix = "ALTER DATABASE " + database + " CONNECTION LIMIT -1, or set a higher limit"
	case serverFull:
		refusal.cause = "too many connections for the server"
		refusal.fix = "raise max_connections, or close connections"
	case pgerr.ServerFull(err): // it has no room for this question either
		refusal.cause = "too many connections for the server or the database"
		refusal.fix = pgerr.Fix(err)
	default:
		return failure
	}
	return refusal
}
