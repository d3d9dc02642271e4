package cli

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/removal"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// host is a server of its own, since roles belong to a server. Its database app belongs to a role
// that is no superuser.
type host struct {
	*cli
	server *postgres.Cluster
	owner  string // the URL of that role
	admin  *pgxpool.Pool
	app    *pgxpool.Pool
	before string // the catalog without weir
}

const hostConfig = `
lanes: {stripe: {type: "null"}}
usage: {meters: {api: {aggregate: sum}, calls: {aggregate: sum}}}
subscriptions: {orders: {}}
http: {listen: "127.0.0.1:0"}
`

// catalogSQL describes what a database and its server have.
const catalogSQL = `
SELECT string_agg(line, E'\n' ORDER BY line)
  FROM (SELECT 'schema ' || nspname FROM pg_namespace WHERE nspname !~ '^pg_'
         UNION ALL SELECT 'role ' || rolname FROM pg_roles WHERE rolname <> 'weir_stream'
         UNION ALL SELECT 'slot ' || slot_name FROM pg_replication_slots
         UNION ALL SELECT 'publication ' || pubname FROM pg_publication
         UNION ALL SELECT 'trigger ' || tgname FROM pg_trigger
         UNION ALL SELECT 'function ' || proname FROM pg_proc WHERE oid >= 16384
         UNION ALL SELECT concat('column ', attrelid::regclass, '.', attname) FROM pg_attribute
                    WHERE attrelid >= 16384 AND attnum > 0 AND NOT attisdropped) l (line)`

func newHost(t *testing.T) *host {
	t.Helper()
	h := &host{server: pgtest.Cluster(t, postgres.Options{NoFsync: true})}
	as := func(role string) string {
		u, err := url.Parse(h.server.URL("app"))
		must(err)
		u.User = url.UserPassword(role, "secret")
		u.RawQuery = "sslmode=disable" // psql 15 doesn't know the others
		return u.String()
	}
	open := func(url string) *pgxpool.Pool {
		pool, err := pgxpool.New(t.Context(), url)
		must(err)
		t.Cleanup(pool.Close)
		return pool
	}
	h.owner = as("shop")
	h.cli = newCLI(t, "WEIR_DATABASE_URL="+h.owner, "WEIR_DATABASE_REPLICATION_URL="+as("streamer"),
		"WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", hostConfig))
	h.admin = open(h.server.URL("postgres"))
	h.exec(h.admin, `CREATE ROLE shop LOGIN CREATEROLE PASSWORD 'secret'; CREATE ROLE streamer LOGIN REPLICATION PASSWORD 'secret'`)
	h.exec(h.admin, `CREATE DATABASE app OWNER shop`)
	h.app = open(h.owner)
	h.exec(h.app, `
CREATE TABLE calls (account text, ended_at timestamptz DEFAULT now()) PARTITION BY HASH (account);
CREATE TABLE calls_all PARTITION OF calls FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE TABLE orders (id bigint PRIMARY KEY, account text)`)
	h.before = h.text(catalogSQL)

	h.run("migrate", "up").wants(exitOK)
	h.run("migrate", "roles").wants(exitOK)
	h.run("slot", "create").wants(exitOK)
	h.attach()
	h.exec(h.app, `
CREATE ROLE weir_stream;
ALTER TABLE orders ADD COLUMN weir_orders xid8 NOT NULL DEFAULT pg_current_xact_id();
CREATE INDEX ON orders (weir_orders) WHERE weir_orders > '0';
CREATE VIEW weir.subscription_orders AS
SELECT id AS key, weir_orders AS xact, account AS tenant_key, 'order:' || id AS subject_ref, 'test' AS mode, '1' AS mapping_version,
       jsonb_build_object('customer', account, 'meter', 'orders', 'value', 1, 'timestamp', now()) AS payload
  FROM orders;
SELECT weir.subscribe('orders');
ALTER PUBLICATION weir ADD TABLE orders (id)`)
	return h
}

func (h *host) attach() {
	h.t.Helper()
	h.run("usage", "attach", "public.calls", "--map", "tenant_key=account", "--map", "at=ended_at",
		"--final", "ended_at IS NOT NULL", "--apply").wants(exitOK)
}

func (h *host) exec(db *pgxpool.Pool, sql string) {
	h.t.Helper()
	if _, err := db.Exec(h.t.Context(), sql); err != nil {
		h.t.Fatalf("%s: %v", sql, err)
	}
}

func (h *host) text(sql string) (s string) {
	h.t.Helper()
	if err := h.app.QueryRow(h.t.Context(), sql).Scan(&s); err != nil {
		h.t.Fatal(err)
	}
	return s
}

// leftNothing checks that the server is as it was, and that weir can come back.
func (h *host) leftNothing() {
	h.t.Helper()
	if got := h.text(catalogSQL); got != h.before || h.text(`SELECT (to_regrole('weir_stream') IS NULL)::text`) != "true" {
		h.t.Errorf("the server has weir_stream, or:\n%s\nwant:\n%s", got, h.before)
	}
	h.exec(h.app, `INSERT INTO calls VALUES ('acme'); INSERT INTO orders VALUES (99, 'acme')`)
	h.run("migrate", "remove").wants(exitOK, "nothing of weir's")
	h.run("migrate", "up").wants(exitOK)
}

// The commands of docs/operate/footprint.md send all usage, and then leave nothing of weir.
func TestRemovalAsDocumented(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(repository, "docs/operate/footprint.md"))
	must(err)
	h := newHost(t)
	h.exec(h.app, `INSERT INTO calls VALUES ('acme'); INSERT INTO orders VALUES (1, 'acme'); INSERT INTO weir.usage (tenant_key, meter) VALUES ('acme', 'api')`)
	h.run("migrate", "remove").wants(exitFailed, "weir.usage that", "weir.source_calls that", "weir.subscription_orders that", "--lose-unsent")

	bin := t.TempDir()
	self := plain(t)
	must(os.Symlink(self, filepath.Join(bin, "weir")))
	var token string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		for line := range strings.Lines(block[1]) {
			if strings.Contains(line, "--flush") {
				h.run("run", "--once").wants(exitOK)
				h.run("migrate", "remove").wants(exitFailed, "with unsent usage: 2")
			}
			if strings.Contains(line, "TOKEN") {
				if got := h.text(`SELECT count(*)::text FROM weir.deliveries WHERE state = 'accepted'`); got != "3" {
					t.Errorf("%s items were sent, want 3", got)
				}
			}
			command := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(line, "TOKEN", token))
			command.Env = append(h.env, "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"))
			out, err := command.CombinedOutput()
			t.Logf("$ %s%s", line, out)
			if err != nil {
				t.Fatal(err)
			}
			if found := regexp.MustCompile(`--token (\S+)`).FindSubmatch(out); found != nil {
				token = string(found[1])
			}
		}
	}
	h.leftNothing()
}

// What DROP SCHEMA leaves behind can be removed, and is no obstacle to a new schema.
func TestAfterDropSchema(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	h := newHost(t)
	h.exec(h.app, `DROP SCHEMA weir CASCADE`)
	h.run("migrate", "up").wants(exitOK)
	h.attach()
	h.exec(h.app, `INSERT INTO calls VALUES ('acme')`)
	unsubscribed := strings.Replace(hostConfig, "subscriptions: {orders: {}}", "", 1)
	h.run("run", "--once", "--config", saved(t.TempDir(), "weir.yaml", unsubscribed)).wants(exitOK)
	if got := h.text(`SELECT coalesce(sum(rows), 0)::text FROM weir.windows`); got != "1" {
		t.Errorf("%s rows are counted, want 1", got)
	}
	h.exec(h.app, `DROP SCHEMA weir CASCADE`)
	h.yes("migrate", "remove").wants(exitOK, "slot weir", "publication weir", "column public.calls.weir_xact")
	h.leftNothing()
}

// Nothing goes that is unsent, the user's own, or another database's.
func TestRemovalKeepsWhatIsNotWeirs(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	h := newHost(t)
	h.exec(h.app, `
CREATE VIEW report AS SELECT count(*) FROM weir.outbox;
CREATE VIEW all_calls AS SELECT * FROM calls;
CREATE TABLE receipts (item bigint REFERENCES weir.deliveries);
CREATE FUNCTION bill() RETURNS void LANGUAGE sql AS $$ INSERT INTO weir.usage (tenant_key, meter) VALUES ('acme', 'api') $$`)
	h.run("migrate", "remove", "--lose-unsent").wants(exitFailed, "view public.report", "view public.all_calls", "receipts_item_fkey", "public.bill()")
	h.exec(h.app, `DROP VIEW report, all_calls; DROP TABLE receipts`)

	var preview struct{ Token string }
	h.run("migrate", "remove", "--json").wants(exitOK).json(&preview)
	producer, err := h.app.Begin(t.Context())
	must(err)
	_, err = producer.Exec(t.Context(), `SELECT bill()`)
	must(err)
	done := make(chan *result)
	go func() { done <- h.run("migrate", "remove", "--yes", "--token", preview.Token) }()
	pgtest.Eventually(t, time.Minute, func() bool { return h.text(`SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)::text`) == "true" })
	must(producer.Commit(t.Context()))
	(<-done).wants(exitFailed, "changed since the preview")

	h.exec(h.admin, `GRANT USAGE ON SCHEMA public TO weir_reader`)
	h.exec(h.app, `GRANT SELECT ON orders TO weir_producer; CREATE ROLE clerk IN ROLE weir_producer`)
	h.yes("migrate", "remove", "--lose-unsent").wants(exitOK, "role weir_reader stays: another database")
	const roles = `SELECT string_agg(rolname, ' ' ORDER BY rolname) FROM pg_roles WHERE starts_with(rolname, 'weir')`
	if got := h.text(roles); got != "weir_producer weir_reader weir_stream" {
		t.Errorf("the roles %s are left", got)
	}
}

// The owner of Going live may drop no role. The preview promises only what the removal then does.
func TestRemovalLeavesRolesToTheAdministrator(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	h := newHost(t)
	h.exec(h.admin, `ALTER ROLE shop NOCREATEROLE`)
	var preview, done removal.Plan
	h.run("migrate", "remove", "--json").wants(exitOK).json(&preview)
	h.run("migrate", "remove", "--json", "--yes", "--token", preview.Token).wants(exitOK).json(&done)
	if !slices.Equal(preview.Drops, done.Drops) || len(done.Keeps) != 6 {
		t.Fatalf("the preview has %+v, and the result %+v", preview, done)
	}
	for _, role := range done.Keeps {
		if !strings.Contains(role.Why, role.Statement) {
			t.Errorf("no statement is shown for %+v", role)
		}
		h.exec(h.admin, role.Statement)
	}
	h.leftNothing()
}

// With a setting that matches its stream, a relay sends by polling, and weir says why.
func TestPollingBesideSynchronousStandbys(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	server := pgtest.Installed(t, nil)
	must(migrations.Up(t.Context(), server.URL("postgres")))
	standby, err := server.Standby(t.Context(), nil)
	must(err)
	t.Cleanup(func() { _ = standby.Stop() })
	must(server.Set(t.Context(), "synchronous_standby_names", "*"))
	s := &site{ended: make(chan struct{})}
	s.cli = newCLI(t, "WEIR_DATABASE_URL="+server.URL("postgres"), "WEIR_HTTP_LISTEN=127.0.0.1:0",
		"WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", "lanes: {stripe: {type: null}}\n"))
	s.start()
	const why = "synchronous_standby_names is '*'"
	pgtest.Eventually(t, time.Minute, func() bool {
		return strings.Contains(s.said.String(), why) && strings.Contains(s.run("status").stdout, "can't use the WAL here: "+why)
	})
	s.run("status").wants(exitOK)
	found := diagnose(s.cli, exitOK, "--offline")
	expect(t, found, "stream", doctor.Warn, why)
	expect(t, found, "commit", doctor.OK, "completes")
}
