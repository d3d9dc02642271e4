package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/rehearsal"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Totals are right before any relay has run, and the migration decides nothing about billing.
func TestUsageSoFarBeforeAnyRelay(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	configure(t, c, `usage: {meters: {a: {}, b: {aggregate: count}, c: {aggregate: max, repeat: false}, d: {aggregate: last, repeat: false},
  e: {aggregate: unique}, f: {aggregate: time_weighted}}}`)
	db.Exec(t, `CREATE VIEW public.start AS SELECT date_trunc('month', now() - interval '3 hours', 'UTC') AS at;
		INSERT INTO weir.usage (tenant_key, meter, value, key, at)
		SELECT 't', m, v, 'k', at + h * interval '30 minutes'
		  FROM public.start, unnest('{a,b,c,d,e,f}'::text[]) m, (VALUES (6, 0), (2, 1), (0, 2)) r (v, h)`)
	totals := func(want string) {
		t.Helper()
		var got string
		must(db.Pool().QueryRow(t.Context(), `SELECT string_agg(total::text, ' ' ORDER BY m)
			FROM public.start, unnest('{a,b,c,d,e,f}'::text[]) m, weir.usage_so_far('t', m, at)
			WHERE NOT weir.bills('t', m, at)`).Scan(&got))
		if got != want {
			t.Errorf("want %s, got %s", want, got)
		}
	}
	totals("8 8 8 8 8 8")
	c.run("migrate", "up").wants(exitOK)
	totals("8 3 6 0 1 4")
}

// The provider takes the same usage as new after a reset and from a clone. Other copies are still detected.
func TestTestDatabasesSendAtOnce(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	configure(t, c, "usage: {meters: {tokens: {}}}\n")
	db.Exec(t, `CREATE TABLE public.tokens (tenant_key text DEFAULT 'cus_1', value int, at timestamptz DEFAULT now())`)
	c.run("usage", "attach", "public.tokens", "--apply").wants(exitOK)
	for range 2 {
		db.Exec(t, `INSERT INTO public.tokens (value) VALUES (5)`)
		c.run("run", "--once", "--flush").wants(exitOK, "accepted=1")
		c.run("test", "billed", "--json").wants(exitOK, `"5"`)
		db.Exec(t, `INSERT INTO public.tokens (value) VALUES (100); TRUNCATE public.tokens`)
		c.run("test", "reset").wants(exitOK)
	}
	db.Exec(t, `INSERT INTO public.tokens (value) VALUES (5)`)
	db.Pool().Reset()
	on := func(suffix string) string {
		t.Cleanup(func() { must(rehearsal.Drop(context.Background(), db.URL(), db.Name()+suffix)) })
		return "--database-url=" + strings.Replace(db.URL(), "/"+db.Name(), "/"+db.Name()+suffix, 1)
	}
	c.run("test", "clone", db.Name()+"_a").wants(exitOK)
	c.run("run", "--once", "--flush", on("_a")).wants(exitOK, "accepted=1")
	db.Exec(t, `CREATE DATABASE `+db.Name()+`_b TEMPLATE `+db.Name())
	copied := on("_b")
	c.run("run", "--once", "--flush", copied).wants(exitFailed, "copy")
	c.run("test", "reset", copied).wants(exitOK)
	c.run("run", "--once", "--flush", copied).wants(exitOK, "accepted=0")
	if u := s.Usage(); len(u) != 1 || u[0].Value.String() != "15" {
		t.Errorf("Stripe bills %+v", u)
	}
}

func TestLiveDatabasesAreNoTestDatabases(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `SELECT weir.record_usage('t', 'm')`)
	const relay = `INSERT INTO weir.relays (owner, version, started_at, meters, lanes)
		VALUES ('r', '1', now(), '[{"exporter": "l"}]', `
	for _, sign := range []string{
		`INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'sum', 'live')`,
		`SELECT weir.enqueue('t', 'r', 'live', '1', '{}', exporter => 'events')`,
		`UPDATE weir.home SET destinations = '{"stripe": []}'`,
		relay + `'{"l": {"mode": "live"}}')`,
		relay + `'{"l": {"type": "webhook"}}')`,
	} {
		db.Exec(t, sign)
		for _, command := range []string{"test reset", "test billed", "test clone never"} {
			c.run(strings.Fields(command)...).wants(exitFailed, "no test database", "drop it and create it again")
		}
		db.Exec(t, `TRUNCATE weir.meters, weir.outbox, weir.deliveries, weir.relays;
			UPDATE weir.home SET destinations = '{}'`)
	}
	configure(t, c, "lanes: {l: {type: 'null'}}\nusage: {meters: {m: {lane: l}}}")
	c.run("run", "--once", "--flush").wants(exitOK, "accepted=1")
	c.run("test", "reset").wants(exitFailed, "lane l has sent usage")
	configure(t, c, "lanes: {m: {type: metronome, metronome: {mode: live, url: 'https://127.0.0.1:1'}}}\n")
	c.run("test", "reset").wants(exitFailed, "lane m is in live mode")
	db.Exec(t, `SELECT 1 / count(*) FROM weir.usage`)
}

// A cleaner that goes table by table has emptied some before weir refuses. The hint's command repairs that.
func TestResetAfterACleaner(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	configure(t, c, twoWaysMeter)
	c.run("test", "reset").wants(exitOK)
	for _, before := range []string{asOutboxRow + asRawUsage, asRawUsage} {
		db.Exec(t, fmt.Sprintf(before, 5))
		var tables []string
		must(db.Pool().QueryRow(t.Context(), `SELECT array_agg(tablename::text ORDER BY tablename) FROM pg_tables WHERE schemaname = 'weir'`).Scan(&tables))
		for _, table := range tables {
			if _, err := db.Pool().Exec(t.Context(), `DELETE FROM weir.`+table); err != nil {
				break
			}
		}
		c.run("test", "reset").wants(exitOK)
		db.Exec(t, fmt.Sprintf(asRawUsage, 1734))
		c.run("test", "billed", "--json").wants(exitOK, `"1734"`)
	}
}

// Tests in other languages take production's settings too, on a machine that has none of its files.
func TestBilledShowsDimensionsAndMessages(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	configure(t, c, `
home: production
database: {replication_url: "postgres://weir_stream@127.0.0.1:9/app?sslmode=verify-full&sslrootcert=/nowhere/ca.pem"}
lanes:
  stripe: {stripe: {key_file: /nowhere/stripe-key, url: "http://127.0.0.1:9"}}
  orders: {type: "null"}
usage: {meters: {tokens: {dimensions: [model]}}}`)
	c.run("test", "reset").wants(exitOK)
	db.Exec(t, `
INSERT INTO weir.usage (tenant_key, meter, value, dimensions)
VALUES ('cus_1', 'tokens', 1700, '{"model": "large"}'), ('cus_1', 'tokens', 34, '{}');
SELECT weir.enqueue('acme', 'order:17', 'test', payload => '{"total": 5}', exporter => 'orders')`)
	c.run("test", "billed").wants(exitOK, "1734", "model=large", "order:17")
	var bill rehearsal.Bill
	c.run("test", "billed", "--json").wants(exitOK).json(&bill)
	if len(bill.Lines) != 1 || fmt.Sprint(bill.Lines[0].Quantity, bill.Lines[0].Shares) != "1734 [{model=large 1700} { 34}]" {
		t.Errorf("billed: %+v", bill.Lines)
	}
	if len(bill.Messages) != 1 || bill.Messages[0].Lane != "orders" || bill.Messages[0].SubjectRef != "order:17" {
		t.Errorf("messages: %+v", bill.Messages)
	}
	db.Exec(t, `SELECT weir.enqueue('acme', 'order:18', 'test', payload => '{}', exporter => 'ordres')`)
	c.run("test", "billed").wants(exitFindings, "order:18", "did you mean orders?")
}
