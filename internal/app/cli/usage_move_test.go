package cli

import (
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	lab "github.com/weir-relay/weir/internal/trial/process"
)

// twoShards is the databases a and b, which bill to one sandbox.
type twoShards struct {
	*cli
	a, b         *pgtest.DB
	stripe       *sandbox.Sandbox
	dir, config  string
	listen, when string // when: of all usage, so that it is in one period
}

func newTwoShards(t *testing.T, a, b *pgtest.DB) *twoShards {
	s := &twoShards{a: a, b: b, dir: t.TempDir(), when: time.Now().UTC().Truncate(time.Hour).Add(-90 * time.Minute).Format(time.RFC3339)}
	s.stripe = sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "seats"}, {EventName: "users"}}})
	server := httptest.NewServer(s.stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.stripe.Close)
	var err error
	s.listen, err = lab.FreeAddress()
	must(err)
	s.config = saved(s.dir, "weir.yaml", fmt.Sprintf(`
databases: {a: {%s}, b: {%s}}
lanes: {stripe: {stripe: {key: sk_test_weir, url: %q, rate: -1}}}
usage:
  interval: 20ms
  meters: {tokens: {grace: 1ms}, seats: {aggregate: max, repeat: false}, users: {aggregate: unique}}
  unbilled: {free: [no_subscription]}
http: {listen: %q}
`, polled(a), polled(b), server.URL, s.listen))
	s.cli = newCLI(t, "WEIR_CONFIG="+s.config)
	return s
}

func (s *twoShards) uses(t *testing.T, db *pgtest.DB, value int, key string) {
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, key) SELECT 'cus_1', m, $1::int, $2::text::timestamptz, $3 FROM unnest('{tokens,seats,users}'::text[]) m`, value, s.when, key)
}

// billed waits for the sandbox's sums.
func (s *twoShards) billed(t *testing.T, want string) {
	t.Helper()
	pgtest.Eventually(t, time.Minute, func() error {
		var sums []string
		for _, u := range s.stripe.Usage() {
			sums = append(sums, fmt.Sprint(u.Meter, " ", u.Value))
		}
		if slices.Sort(sums); strings.Join(sums, ", ") != want {
			return fmt.Errorf("billed %v, want %s", sums, want)
		}
		return nil
	})
}

func awaitTrue(t *testing.T, db *pgtest.DB, sql string) {
	t.Helper()
	pgtest.Eventually(t, time.Minute, func() error {
		var ok bool
		if err := db.Pool().QueryRow(t.Context(), `SELECT EXISTS (`+sql+`)`).Scan(&ok); err != nil || ok {
			return err
		}
		return fmt.Errorf("no row: %s", sql)
	})
}

// A running relay holds a tenant that is in two databases. A move that is killed at each of its steps, and repeated, bills it exactly.
func TestMoveSurvivesKills(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newTwoShards(t, pgtest.Migrated(t), pgtest.Migrated(t))
	relay, err := lab.Start(lab.Options{Program: os.Args[0], Config: s.config, Home: s.dir, Listen: s.listen, Log: io.Discard})
	must(err)
	defer relay.Kill() //nolint:errcheck // the test is over
	s.uses(t, s.a, 80, "x")
	s.run("usage", "flush", "--tenant", "cus_1", "--database", "a").wants(exitOK)
	s.billed(t, "seats 80, tokens 80, users 1")
	s.uses(t, s.b, 40, "x")
	s.uses(t, s.b, 90, "y")
	awaitTrue(t, s.b, `SELECT FROM weir.windows WHERE held = 'tenant_shared'`)
	s.run("usage", "status", "--database", "b").wants(exitOK, "held: tenant_shared")
	s.run("doctor", "--offline").wants(exitFindings, `"cus_1" also has usage in the database a.`,
		"weir usage move cus_1 --database b --to a")
	if out := s.run("status").stdout; strings.Contains(out, "write-off") {
		t.Error(out)
	}

	move := []string{"usage", "move", "cus_1", "--database", "a", "--to", "b"}
	s.run(move...).wants(exitOK, "seats", "has 1 unique key", "Nothing was changed")
	var preview struct{ Token string }
	s.run(append(move, "--json")...).json(&preview)
	move = append(move, "--yes", "--token", preview.Token, "--reason", "rebalanced")
	// Each trigger stops the command in one of its transactions.
	for _, at := range []struct {
		db    *pgtest.DB
		event string
	}{
		{s.a, "UPDATE ON weir.tenants FOR EACH ROW WHEN (NEW.moves > OLD.moves)"},
		{s.b, "UPDATE ON weir.tenants FOR EACH ROW WHEN (NEW.moves > OLD.moves)"},
		{s.a, "UPDATE ON weir.windows FOR EACH ROW WHEN (NEW.carried IS NOT NULL AND OLD.carried IS NULL)"},
	} {
		at.db.Exec(t, `CREATE OR REPLACE FUNCTION public.stop() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NULL; END $$`)
		at.db.Exec(t, `CREATE TRIGGER stop AFTER `+at.event+` EXECUTE FUNCTION public.stop()`)
		gate, err := at.db.Pool().Begin(t.Context())
		must(err)
		_, err = gate.Exec(t.Context(), `SELECT pg_advisory_xact_lock(7)`)
		must(err)
		command := exec.Command(os.Args[0], move...)
		command.Env = s.env
		must(command.Start())
		awaitTrue(t, at.db, `SELECT FROM pg_locks l JOIN pg_database d ON d.oid = l.database WHERE locktype = 'advisory' AND objid = 7 AND NOT granted AND datname = current_database()`)
		must(command.Process.Kill())
		_ = command.Wait() // it was killed
		must(gate.Rollback(t.Context()))
		at.db.Exec(t, `DROP TRIGGER stop ON `+strings.Fields(at.event)[2])
	}
	s.run(move...).wants(exitOK, "The tenant is moved to b")
	s.run("usage", "flush", "--tenant", "cus_1", "--database", "b").wants(exitOK)
	s.billed(t, "seats 90, tokens 210, users 2")

	s.uses(t, s.a, 95, "z")
	awaitTrue(t, s.a, `SELECT FROM weir.windows WHERE held = 'tenant_moved'`)
	s.run("doctor", "--offline").wants(exitFindings, "has moved to b", "weir usage move cus_1 --database a --to b")
	s.run(move...).wants(exitOK, "already moved out of a.")
	s.billed(t, "seats 95, tokens 305, users 3")
	for _, label := range []string{"a", "b"} {
		s.run("usage", "audit", "--database", label).wants(exitOK)
	}

	s.yes("usage", "move", "cus_1", "--database", "b", "--to", "a", "--reason", "back again").wants(exitOK)
	s.run(move...).wants(exitFailed, "nothing was done")
	s.yes("usage", "move", "cus_1", "--database", "a", "--to", "b", "--reason", "once more").wants(exitOK, "is moved to b")
}

// A clone of a used database bills nothing until it is a shard, and then only its own usage.
func TestCloneBecomesAShard(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	a, b := pgtest.Migrated(t), pgtest.New(t)
	s := newTwoShards(t, a, b)
	const tokens = `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_1', 'tokens', $1::int, $2::text::timestamptz)`
	a.Exec(t, tokens, 80, s.when)
	s.run("run", "--once", "--database", "a").wants(exitOK)
	a.Exec(t, tokens, 5, s.when)
	a.Exec(t, `SELECT weir.enqueue('cus_1', 'open', 'test', '1', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '1000', 'timestamp', $1::text))`, s.when)
	a.Pool().Reset()
	b.Pool().Reset()
	server := pgtest.New(t)
	server.Exec(t, `DROP DATABASE `+b.Name()+` WITH (FORCE)`)
	pgtest.Eventually(t, time.Minute, func() error {
		_, err := server.Pool().Exec(t.Context(), `CREATE DATABASE `+b.Name()+` TEMPLATE `+a.Name())
		return err
	})
	var copied time.Time
	must(b.Pool().QueryRow(t.Context(), `SELECT now()`).Scan(&copied))
	b.Exec(t, tokens, 40, s.when)

	s.run("doctor", "--offline").wants(exitFindings, "a and b have the same internal name",
		"weir usage shard --database CLONE --copied-at TIME")
	s.run("usage", "move", "cus_1", "--database", "a", "--to", "b").wants(exitFailed, "same name")
	s.run("usage", "shard", "--database", "b").wants(exitUsage, "--copied-at")
	s.run("usage", "shard", "--database", "b", "--separate").wants(exitFailed, "is a clone of the other")
	at := copied.Format(time.RFC3339Nano)
	s.run("usage", "shard", "--database", "a", "--copied-at", at).wants(exitFailed, "is the original", "--database b")
	shard := []string{"usage", "shard", "--database", "b", "--copied-at", at}
	s.run(shard...).wants(exitOK, "deletes 1 window and 2 items", "bills only the 1 row")
	var preview struct{ Token, History string }
	s.run(append(shard, "--json")...).json(&preview)
	s.run(append(shard, "--yes", "--token", preview.Token, "--reason", "a second shard")...).wants(exitOK, "has the name")
	s.run("adopt", "--database", "b", "--json").json(&preview)
	s.run("adopt", preview.History, "--database", "b", "--reason", "a second shard").wants(exitOK)
	s.run("run", "--once").wants(exitOK)
	s.billed(t, "tokens 1125")
	s.run("usage", "audit", "--database", "b").wants(exitOK)
	s.run(shard...).wants(exitFailed, "nothing to rename")
}

// Two databases with the empty name learn what their colliding identifiers have lost.
func TestSeparateDatabasesLearnWhatWasLost(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newTwoShards(t, pgtest.Migrated(t), pgtest.Migrated(t))
	for i, label := range []string{"a", "b"} {
		db := []*pgtest.DB{s.a, s.b}[i]
		db.Exec(t, `UPDATE weir.cursors SET database_name = '', checked_as = $1`, label) // as if each were alone
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_1', 'tokens', $1::int, $2::text::timestamptz)`, 80-40*i, s.when)
		s.run("run", "--once", "--database", label).wants(exitOK)
	}
	s.billed(t, "tokens 80")
	s.run("doctor", "--offline").wants(exitFindings, "weir usage shard --database b --separate")
	s.run("usage", "shard", "--database", "b", "--separate").wants(exitOK, "NOT BILLED", `"value": "40"`)
}

// The provider keeps one level for a customer, whichever databases its tenants are in.
func TestDoctorFindsLevelsInTwoDatabases(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newTwoShards(t, pgtest.Migrated(t), pgtest.Migrated(t))
	const level = `INSERT INTO weir.windows (source, tenant_key, meter, from_at, to_at, dimensions, aggregate, rows, value, total, last_at)
		VALUES ('usage', $1, 'disk', now() - interval '1 hour', now(), '{}', 'last', 0, 0, 5, now() - interval '1 minute')`
	for tenant, db := range map[string]*pgtest.DB{"one": s.a, "two": s.b} {
		db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('disk', 'last', 'test')`)
		db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ($1, 'cus_1')`, tenant)
		db.Exec(t, level, tenant)
	}
	s.run("doctor", "--offline").wants(exitFindings, `the tenants "one" in a and "two" in b both send a level of disk`)
	s.b.Exec(t, `UPDATE weir.windows SET total = 0`)
	if out := s.run("doctor", "--offline").stdout; strings.Contains(out, "both send a level") {
		t.Error(out)
	}
}
