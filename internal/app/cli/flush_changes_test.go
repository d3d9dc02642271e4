package cli

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const enqueuedByTenantSQL = `
SELECT coalesce(string_agg(tenant_key || ' ' || total, ', ' ORDER BY tenant_key), '')
  FROM (SELECT tenant_key, sum((payload ->> 'value')::numeric) AS total FROM weir.outbox GROUP BY 1) sums`

// withOldCalls follows a table in which cus_1 has so many rows of two tokens. They are two days old, and sent.
func withOldCalls(t *testing.T, rows int) (*cli, *pgtest.DB) {
	t.Helper()
	c, db := onDatabase(t)
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	configure(t, c, `
usage:
  meters: {tokens: {}}
  tables: {calls: {tenant: account, at: at, meters: {tokens: {since: 2020-01-01T00:00:00Z}}}}
`)
	db.Exec(t, `CREATE TABLE calls (id int PRIMARY KEY, tokens int, account text, at timestamptz)`)
	c.run("migrate", "up").wants(exitOK)
	db.Exec(t, `INSERT INTO weir.edges (tenant_key, at)
	            SELECT 'cus_' || n, date_trunc('day', now()) + days * interval '1 day' FROM generate_series(1, 3) n, unnest('{-10,20}'::int[]) days`)
	db.Exec(t, `INSERT INTO calls SELECT generate_series(1, $1::int), 2, 'cus_1', now() - interval '2 days'`, rows)
	c.run("run", "--once", "--flush").wants(exitOK)
	return c, db
}

// runRelay runs a relay until the test ends, and returns once it has flushed for the first time.
func runRelay(t *testing.T, c *cli) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	_, done := c.runBeside(ctx)
	t.Cleanup(func() {
		stop()
		(<-done).wants(exitOK)
	})
	c.run("usage", "flush", "--tenant", "cus_1", "--wait", "30s").wants(exitOK)
}

// When two accounts are merged and one leaves, only one of them pays.
func TestFlushCoversChangesToOldRows(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := withOldCalls(t, 200)
	runRelay(t, c)
	const sumSQL = `SELECT coalesce(sum((payload ->> 'value')::numeric), 0)::text FROM weir.outbox WHERE tenant_key = `

	db.Exec(t, `UPDATE calls SET account = 'cus_2'`)
	db.Exec(t, `CALL weir.flush_usage('cus_1', '30 seconds')`)
	finds(t, db, sumSQL+`'cus_1'`, "0")

	db.Exec(t, `UPDATE calls SET account = 'cus_3'`)
	c.run("usage", "flush", "--tenant", "cus_3", "--wait", "30s").wants(exitOK)
	finds(t, db, sumSQL+`'cus_3'`, "400")
}

// Neither tenant has an open window, and more rows have moved than a single run bills without a flush.
func TestRunOnceFlushesChangesToOldRows(t *testing.T) {
	t.Parallel()
	c, db := withOldCalls(t, 100)
	db.Exec(t, `UPDATE calls SET account = 'cus_2'`)
	c.run("run", "--once", "--flush").wants(exitOK)
	finds(t, db, enqueuedByTenantSQL, "cus_1 0, cus_2 200")
}

// What looks like a data migration waits for a person, and the flush of both tenants says so.
func TestFlushLeavesABackfillToAPerson(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := withOldCalls(t, 1000)
	runRelay(t, c)
	db.Exec(t, `UPDATE calls SET account = 'cus_2'`)

	_, err := db.Pool().Exec(t.Context(), `CALL weir.flush_usage('cus_1', '30 seconds')`)
	if pg, _ := errors.AsType[*pgconn.PgError](err); pg == nil || pg.Code != "WE003" {
		t.Errorf("want it to say that usage is held, got %v", err)
	}
	c.run("usage", "flush", "--tenant", "cus_2").wants(exitFindings, "1000 of", "weir queue")
	c.run("usage", "flush", "--tenant", "cus_3").wants(exitOK)
	finds(t, db, enqueuedByTenantSQL, "cus_1 2000")
}

// A relay that runs never sends what is in doubt, so it has nothing to take back.
func TestRelaySendsNothingInDoubt(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := withOldCalls(t, 200)
	db.Exec(t, `CREATE TABLE backup AS TABLE calls; DELETE FROM calls`)
	runRelay(t, c)

	db.Exec(t, `INSERT INTO calls SELECT -id, 3, account, at FROM backup`)
	c.run("usage", "flush", "--tenant", "cus_1", "--wait", "30s").wants(exitFindings, "weir queue")
	finds(t, db, `SELECT string_agg(payload ->> 'value', ' ' ORDER BY id) FROM weir.outbox`, "400 200")
}
