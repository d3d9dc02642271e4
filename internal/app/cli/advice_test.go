package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// advice is something that was done to a server, and what doctor says to do about it.
type advice struct {
	what  string
	harm  string
	check string // that fails or warns
	says  string // words of its fix
	mend  string // a statement in the fix, which helps when it is pasted
}

// The roles are those of docs/operate/roles.md: weir_relay for database.url, weir_stream for database.replication_url.
var advices = []advice{
	{"a limit on the role", `ALTER ROLE weir_relay CONNECTION LIMIT 0`, "database", "role has a limit", `ALTER ROLE weir_relay CONNECTION LIMIT -1`},
	{"a limit on the database", `ALTER DATABASE app CONNECTION LIMIT 0`, "database", "database has a limit", `ALTER DATABASE app CONNECTION LIMIT -1`},
	{"an expired password", `ALTER ROLE weir_relay VALID UNTIL '2020-01-01'`, "database", "user and password in database.url", `ALTER ROLE weir_relay VALID UNTIL 'infinity'`},
	{"a limit on the role for the log", `ALTER ROLE weir_stream CONNECTION LIMIT 0`, "replication", "role has a limit", `ALTER ROLE weir_stream CONNECTION LIMIT -1`},
	{"an expired password for the log", `ALTER ROLE weir_stream VALID UNTIL '2020-01-01'`, "replication", "user and password in database.replication_url", `ALTER ROLE weir_stream VALID UNTIL 'infinity'`},
	{"a role that may not log in", `ALTER ROLE weir_relay NOLOGIN`, "database", "database.url", `ALTER ROLE weir_relay LOGIN`},
	{"a role for the log that may not log in", `ALTER ROLE weir_stream NOLOGIN`, "replication", "database.replication_url", `ALTER ROLE weir_stream LOGIN`},
	{"a database that takes nobody", `ALTER DATABASE app ALLOW_CONNECTIONS false`, "database", "Connect to another database", `ALTER DATABASE app ALLOW_CONNECTIONS true`},
	{"a database that others may not enter", `GRANT CONNECT ON DATABASE app TO weir_stream; REVOKE CONNECT ON DATABASE app FROM PUBLIC`, "database", "GRANT", `GRANT CONNECT ON DATABASE app TO weir_relay`},
	{"a role for the log without REPLICATION", `ALTER ROLE weir_stream NOREPLICATION`, "replication", "REPLICATION", `ALTER ROLE weir_stream REPLICATION`},
	{"a schema that was renamed", `ALTER SCHEMA weir RENAME TO weir_old`, "schema", "", `ALTER SCHEMA weir_old RENAME TO weir`},
	{"a table that was renamed", `ALTER TABLE weir.deliveries RENAME TO "Old"`, "schema", "", `ALTER TABLE weir."Old" RENAME TO deliveries`},
	{"a table that was moved", `ALTER TABLE weir.deliveries SET SCHEMA public`, "schema", "", `ALTER TABLE public.deliveries SET SCHEMA weir`},
	{"a lock of a prepared transaction", `BEGIN; LOCK TABLE weir.deliveries IN SHARE MODE; PREPARE TRANSACTION 'it''s mine'`, "rehearsal", "", `ROLLBACK PREPARED 'it''s mine'`},
	{"a prepared transaction that a new slot waits for", `BEGIN; SELECT pg_current_xact_id(); PREPARE TRANSACTION 'young'`, "stream", "", `ROLLBACK PREPARED 'young'`},
	{"another publication with a row filter", `CREATE PUBLICATION "Theirs" FOR TABLE weir.deliveries WHERE (state = 'pending')`, "rehearsal", "", `ALTER PUBLICATION "Theirs" DROP TABLE weir.deliveries`},
	{"another publication without the key", `CREATE PUBLICATION third FOR TABLE weir.deliveries (state)`, "rehearsal", "", `ALTER PUBLICATION third DROP TABLE weir.deliveries`},
	{"no replica identity", `ALTER TABLE weir.deliveries REPLICA IDENTITY NOTHING`, "rehearsal", "", `ALTER TABLE weir.deliveries REPLICA IDENTITY DEFAULT`},
	{"a full replica identity", `ALTER TABLE weir.deliveries REPLICA IDENTITY FULL`, "rehearsal", "", `ALTER TABLE weir.deliveries REPLICA IDENTITY DEFAULT`},
	// What is set on a role or a database changes nothing.
	{"another role by default", `ALTER ROLE weir_relay SET role = 'weir_reader'`, "", "", `ALTER ROLE weir_relay RESET role`},
	{"another role by default for the log", `ALTER ROLE weir_stream SET role = 'weir_reader'`, "", "", `ALTER ROLE weir_stream RESET role`},
	{"short timeouts", `ALTER DATABASE app SET idle_in_transaction_session_timeout = '1ms'`, "", "", `ALTER DATABASE app RESET idle_in_transaction_session_timeout`},
}

// estate is a server with weir's two roles, its own since limits and locks are the whole server's.
type estate struct {
	*cli
	cluster *postgres.Cluster
	admin   *pgx.Conn // in the database app
	other   *pgx.Conn // in another one
}

func newEstate(t *testing.T) *estate {
	t.Helper()
	e := &estate{cluster: pgtest.Cluster(t, postgres.Options{Settings: map[string]string{"max_prepared_transactions": "2"}})}
	connect := func(database string) *pgx.Conn {
		conn, err := pgx.Connect(t.Context(), e.cluster.URL(database))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close(context.WithoutCancel(t.Context())) })
		return conn
	}
	e.other = connect("postgres")
	e.exec(t, e.other, `CREATE DATABASE app`)
	if err := migrations.Up(t.Context(), e.cluster.URL("app")); err != nil {
		t.Fatal(err)
	}
	e.admin = connect("app")
	e.exec(t, e.admin, `
CREATE ROLE weir_relay LOGIN PASSWORD 'secret';
CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD 'secret';
CREATE ROLE weir_reader;
GRANT weir_reader TO weir_relay, weir_stream;`)
	if _, err := migrations.Grant(t.Context(), e.admin, migrations.Roles{Reader: "looker"}); err != nil {
		t.Fatal(err)
	}
	e.cli = newCLI(t, "WEIR_DATABASE_URL="+e.as("weir_relay"), "WEIR_DATABASE_REPLICATION_URL="+e.as("weir_stream"),
		"WEIR_HTTP_LISTEN=off", "WEIR_LANES_STRIPE_TYPE=null")
	return e
}

// as is the way into the database app for one of weir's roles.
func (e *estate) as(role string) string {
	u, err := url.Parse(e.cluster.URL("app"))
	if err != nil {
		panic(err)
	}
	u.User = url.UserPassword(role, "secret")
	return u.String()
}

func (e *estate) exec(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	if _, err := conn.PgConn().Exec(t.Context(), sql).ReadAll(); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// What doctor says to do is what helps: the statement that it names is there to be pasted, and then all is well.
func TestAdviceHelps(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	e := newEstate(t)
	for _, tt := range advices {
		t.Run(tt.what, func(t *testing.T) {
			e.t = t
			conn := e.admin
			if strings.Contains(tt.harm, "DATABASE") {
				conn = e.other
			}
			e.exec(t, conn, tt.harm)
			code := exitFindings
			if tt.check == "" || tt.check == "stream" { // which is a warning
				code = exitOK
			}
			found := diagnose(e.cli, code, "--offline")
			if f := found[tt.check]; tt.check != "" && (!strings.Contains(f.Fix, tt.says) || !strings.Contains(f.Fix, tt.mend)) {
				t.Errorf("%s: got %+v, want a fix with %q and %q", tt.check, f, tt.says, tt.mend)
			}
			if tt.check == "schema" {
				if err := migrations.Up(t.Context(), e.cluster.URL("app")); err == nil || !strings.Contains(err.Error(), tt.mend) {
					t.Errorf("weir migrate up: got %v, want %q", err, tt.mend)
				}
			}
			e.exec(t, conn, tt.mend)
			diagnose(e.cli, exitOK, "--offline")
		})
	}
}

// The log of a relay that runs says the same, once.
func TestLogAdvises(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	e := newEstate(t)
	var said output
	relay := exec.Command(os.Args[0], "run")
	relay.Env, relay.Stdout, relay.Stderr = append(e.env, "WEIR_REPLICATION_STATUS_INTERVAL=1s"), io.Discard, &said
	if err := relay.Start(); err != nil {
		t.Fatal(err)
	}
	defer relay.Wait()         //nolint:errcheck // its output tells
	defer relay.Process.Kill() //nolint:errcheck // it may have ended
	says := func(words string) error {
		if !strings.Contains(said.String(), words) {
			return fmt.Errorf("want %q in\n%s", words, said.String())
		}
		return nil
	}
	awaitMessage(t, &said, "replication: streaming")
	rows := slices.DeleteFunc(slices.Clone(advices), func(a advice) bool { return a.check != "database" })
	for _, a := range advices { // what ends the stream for good comes last: it is tried again after a minute
		if a.what == "a limit on the role for the log" || a.what == "an expired password for the log" {
			rows = append(rows, a)
		}
	}
	slices.SortStableFunc(rows, func(a, b advice) int { return strings.Compare(a.check, b.check) })
	for _, tt := range rows {
		e.exec(t, e.other, tt.harm)
		pgtest.Eventually(t, time.Minute, func() error { // again and again: a session that was being opened is in nobody's list yet
			e.exec(t, e.other, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename IN ('weir_relay', 'weir_stream')`)
			return says(tt.mend)
		})
		e.exec(t, e.other, tt.mend)
	}
}

// A pooler without a connection to the server takes weir's, and says nothing.
func TestAdviceBehindAPooler(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	e := newEstate(t)
	e.exec(t, e.admin, `CREATE ROLE somebody LOGIN PASSWORD 'secret'`)
	u, err := url.Parse(e.as("weir_relay"))
	if err != nil {
		t.Fatal(err)
	}
	pooler, err := postgres.StartPooler(t.Context(), postgres.PoolerOptions{Server: u.Host, Mode: "transaction",
		Users:    map[string]string{"weir_relay": "secret", "boss": "secret"},
		Settings: map[string]string{"default_pool_size": "1", "admin_users": "boss"}})
	if errors.Is(err, postgres.ErrNoPooler) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer pooler.Stop() //nolint:errcheck // it is thrown away
	u.Host = pooler.Address()
	e.env = override(e.env, []string{"WEIR_DATABASE_URL=" + u.String()})
	connect := func(to string) *pgx.Conn {
		conn, err := pgx.Connect(t.Context(), to+"&default_query_exec_mode=simple_protocol")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close(context.WithoutCancel(t.Context())) })
		return conn
	}
	busy := connect(u.String())
	e.exec(t, busy, `BEGIN`)
	expect(t, diagnose(e.cli, exitFindings, "--offline"), "database", doctor.Fail, "")
	e.run("doctor", "--offline").wants(exitFindings, "pooler", "paused or have no server connection left")
	e.exec(t, busy, `ROLLBACK`)
	u.User, u.Path = url.UserPassword("boss", "secret"), "/pgbouncer"
	console := connect(u.String())
	e.exec(t, console, `PAUSE`)
	e.run("doctor", "--offline").wants(exitFindings, "pooler", "paused or have no server connection left")
	e.run("status").wants(exitFailed, "pooler", "may be paused")
	e.exec(t, console, `RESUME`)
}
