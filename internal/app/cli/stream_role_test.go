package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// The log is read by a role that has REPLICATION and nothing else, and the tables are written by one that
// hasn't. The lines of pg_hba.conf are those of docs/operate/roles.md.
func TestStreamRole(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	documented := documentedRules(t, repository+"/docs/operate/roles.md")
	cluster := pgtest.Cluster(t, postgres.Options{})
	admin, err := pgx.Connect(t.Context(), cluster.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close(context.WithoutCancel(t.Context()))
	exec := func(conn *pgx.Conn, sql string) {
		t.Helper()
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	exec(admin, `CREATE DATABASE app`)
	if err := migrations.Up(t.Context(), cluster.URL("app")); err != nil {
		t.Fatal(err)
	}
	app, err := pgx.Connect(t.Context(), cluster.URL("app"))
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close(context.WithoutCancel(t.Context()))
	exec(app, `CREATE ROLE weir_relay LOGIN PASSWORD 'relay-secret'`)
	exec(app, `CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD 'stream-secret'`)
	if _, err := migrations.Grant(t.Context(), app, migrations.Roles{}); err != nil {
		t.Fatal(err)
	}
	var file string
	if err := app.QueryRow(t.Context(), `SHOW hba_file`).Scan(&file); err != nil {
		t.Fatal(err)
	}
	rules := strings.NewReplacer("10.0.0.0/8", "127.0.0.0/8", "hostssl", "host").Replace(documented) + "host all postgres 127.0.0.0/8 password\n"
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	exec(app, `SELECT pg_reload_conf()`)

	as := func(role, password string) string {
		u, err := url.Parse(cluster.URL("app"))
		if err != nil {
			t.Fatal(err)
		}
		u.User = url.UserPassword(role, password)
		return u.String()
	}
	stream := as("weir_stream", "stream-secret")
	pgtest.Eventually(t, 10*time.Second, func() error { // once the rules are read
		_, err := pgconn.Connect(t.Context(), stream+"&replication=true")
		var pg *pgconn.PgError
		if !errors.As(err, &pg) || pg.Code != "28000" {
			return fmt.Errorf("physical replication: got %v, want it refused", err)
		}
		return nil
	})
	c := newCLI(t, "WEIR_DATABASE_URL="+as("weir_relay", "relay-secret"), "WEIR_DATABASE_REPLICATION_URL="+stream,
		"WEIR_HTTP_LISTEN=off", "WEIR_LANES_STRIPE_TYPE=null", "WEIR_RELAY_POLL_INTERVAL=1h")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan *result, 1)
	go func() { done <- c.runContext(ctx, "run") }()
	pgtest.Eventually(t, 30*time.Second, func() bool {
		var streams bool
		err := app.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM pg_stat_replication WHERE usename = 'weir_stream' AND state = 'streaming')`).Scan(&streams)
		return err == nil && streams
	})
	exec(app, `SELECT weir.enqueue('t', 'a', 'test', '1', '{"customer": "c", "meter": "m", "value": 1, "timestamp": 1}')`)
	pgtest.Eventually(t, 30*time.Second, func() bool { // woken: it polls once an hour
		var accepted bool
		err := app.QueryRow(t.Context(), `SELECT state = 'accepted' FROM weir.deliveries`).Scan(&accepted)
		return err == nil && accepted
	})
	cancel()
	(<-done).wants(exitOK)

	c.run("doctor", "--offline").wants(exitOK, "stream role: weir_stream has REPLICATION and no other privilege here")
	c.env = override(c.env, []string{"WEIR_DATABASE_REPLICATION_URL=" + as("weir_relay", "relay-secret")})
	c.run("doctor", "--offline").wants(exitFindings, "CREATE ROLE weir_stream LOGIN REPLICATION")
}

// documentedRules are the lines for pg_hba.conf in docs/operate/roles.md.
func documentedRules(t *testing.T, operation string) string {
	t.Helper()
	text, err := os.ReadFile(operation)
	if err != nil {
		t.Fatal(err)
	}
	_, rules, ok := strings.Cut(string(text), "```\n# pg_hba.conf")
	rules, _, ends := strings.Cut(rules, "```")
	if !ok || !ends {
		t.Fatal("docs/operate/roles.md has no lines for pg_hba.conf")
	}
	return "#" + rules
}
