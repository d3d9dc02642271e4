package citus_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/tool"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// node is a database on a server that has Citus.
type node struct {
	t      *testing.T
	url    url.URL           // of a superuser
	peer   string            // how other nodes reach it, as SQL: 'host', port
	server *postgres.Cluster // nil unless the test may crash it
}

// servers returns four servers, as WEIR_TEST_CITUS says: it is a folder with the programs of a Postgres that has Citus, or the URLs
// of superusers with spaces between them. Without it they run in Docker.
func servers(t *testing.T) (nodes []node) {
	pgtest.Long(t)
	named := os.Getenv("WEIR_TEST_CITUS")
	if named != "" && !strings.Contains(named, "://") {
		return private(t, named)
	}
	urls := named
	if named == "" {
		containers, err := tool.Start("container", "citus")
		if errors.Is(err, tool.ErrNotReady) {
			t.Skipf("needs Docker, or Citus in WEIR_TEST_CITUS: %v", err)
		}
		check(t, err)
		t.Cleanup(func() { check(t, containers.Close()) })
		urls = containers.Ready
	}
	for i, raw := range strings.Fields(urls) {
		n := parse(t, raw)
		if named == "" {
			n.peer = fmt.Sprintf("'node%d', 5432", i)
		}
		nodes = append(nodes, n)
	}
	if len(nodes) != 4 {
		t.Fatalf("WEIR_TEST_CITUS: want 4 URLs, got %d", len(nodes))
	}
	return nodes
}

func parse(t *testing.T, raw string) node {
	c, err := pgx.ParseConfig(raw)
	check(t, err)
	u, err := url.Parse(raw)
	check(t, err)
	return node{t: t, url: *u, peer: fmt.Sprintf("'%s', %d", c.Host, c.Port)}
}

// private starts servers that share the role admin, and send its password to each other.
func private(t *testing.T, folder string) (nodes []node) {
	bin, err := postgres.In(t.Context(), folder)
	check(t, err)
	password := rand.Text()
	for range 4 {
		server := pgtest.Cluster(t, postgres.Options{Binaries: bin, SharedBuffers: "32MB", Env: []string{"PGPASSWORD=" + password},
			Settings: map[string]string{"shared_preload_libraries": "citus", "citus.enable_statistics_collection": "off", "citus.recover_2pc_interval": "1s"}})
		n := parse(t, server.URL("postgres"))
		n.exec(`CREATE ROLE admin LOGIN SUPERUSER PASSWORD '` + password + `'`)
		n.server, n.url.User = server, url.UserPassword("admin", password)
		nodes = append(nodes, n)
	}
	return nodes
}

// databases creates a database with the extension on each server. The first is a coordinator, as yet without workers.
func databases(t *testing.T, servers []node) (nodes []node) {
	name := "weir_" + strings.ToLower(rand.Text()[:10])
	for _, server := range servers {
		server.t = t
		server.exec(`CREATE DATABASE ` + name)
		t.Cleanup(func() { server.exec(`DROP DATABASE ` + name + ` WITH (FORCE)`) })
		n := server
		n.url.Path = "/" + name
		n.exec(`CREATE EXTENSION citus`, `ALTER DATABASE `+name+` SET citus.shard_count = 4`)
		nodes = append(nodes, n)
	}
	nodes[0].exec(`SELECT citus_set_coordinator_host(` + nodes[0].peer + `)`)
	return nodes
}

func (n node) add(workers ...node) {
	for _, w := range workers {
		n.exec(`SELECT citus_add_node(` + w.peer + `)`)
	}
}

// as returns the node for another role with the same password.
func (n node) as(role string) node {
	n.url.User = url.UserPassword(role, n.password())
	return n
}

func (n node) password() string {
	password, _ := n.url.User.Password()
	return password
}

// with calls do on a new connection. It also works in a cleanup.
func (n node) with(do func(context.Context, *pgx.Conn) error) error {
	ctx := context.WithoutCancel(n.t.Context())
	conn, err := pgx.Connect(ctx, n.url.String())
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return do(ctx, conn)
}

// try runs statements in one session.
func (n node) try(statements ...string) error {
	return n.with(func(ctx context.Context, conn *pgx.Conn) error {
		for _, sql := range statements {
			if _, err := conn.Exec(ctx, sql); err != nil {
				return fmt.Errorf("%s: %w", sql, err)
			}
		}
		return nil
	})
}

func (n node) exec(statements ...string) {
	n.t.Helper()
	check(n.t, n.try(statements...))
}

// text returns the only value of a query, or "" for NULL.
func (n node) text(sql string) (value string) {
	n.t.Helper()
	check(n.t, n.with(func(ctx context.Context, conn *pgx.Conn) error {
		results, err := conn.PgConn().Exec(ctx, sql).ReadAll()
		if err == nil && len(results[0].Rows) > 0 {
			value = string(results[0].Rows[0][0])
		}
		return err
	}))
	return value
}

func (n node) wants(sql, want string) {
	n.t.Helper()
	if got := n.text(sql); got != want {
		n.t.Errorf("%s: got %q, want %q", sql, got, want)
	}
}

func (n node) refuses(sql, with string) {
	n.t.Helper()
	if err := n.try(sql); err == nil || !strings.Contains(strings.TrimPrefix(err.Error(), sql), with) {
		n.t.Errorf("%s: got %v, want an error with %q", sql, err, with)
	}
}

// local keeps the following statements of a session on its node.
const local = `SET citus.enable_ddl_propagation = off`

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
