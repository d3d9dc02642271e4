package count

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// play runs steps: rows of the tenant t as insert takes them, "= BILL" after everything has emitted, or SQL.
func play(t *testing.T, db *pgtest.DB, steps ...string) {
	t.Helper()
	c := cutter(t, db.URL())
	for i, step := range steps {
		switch {
		case strings.HasPrefix(step, "t "):
			insert(t, db, step)
		case strings.HasPrefix(step, "="):
			emitted(t, db, c, "")
			if got := strings.TrimSpace("= " + text(t, db.Pool(), billSQL)); got != step {
				t.Fatalf("step %d: want %s, got %s", i, step, got)
			}
		default:
			db.Exec(t, step)
		}
	}
}

// A meter of last values bills the sum of each series' latest level, in whatever order the rows come.
func TestLevelsAddUp(t *testing.T) {
	pgtest.Long(t)
	const eu, us = ` {"r":"eu"}`, ` {"r":"us"}`
	for name, steps := range map[string][]string{
		"two series": {"t last 500 2026-03-10T12:10:00Z" + eu, "t last 3 2026-03-10T12:20:00Z" + us, "= t last 03 503",
			"t last 4 2026-03-12T12:00:00Z" + us, "= t last 03 504", "t last 0 2026-03-13T12:00:00Z" + eu, "= t last 03 4"},
		"a late row of another series": {"t last 3 2026-03-12T12:20:00Z" + us, "= t last 03 3", "t last 500 2026-03-10T12:10:00Z" + eu, "= t last 03 503"},
		"in the same second":           {"t last 3 2026-03-12T12:20:00Z" + us, "= t last 03 3", "t last 5 2026-03-12T12:20:00Z" + eu, "= t last 03 8"},
		"in the last second":           {"t last 3 2026-03-31T23:59:59Z" + us, "= t last 03 3", "t last 5 2026-03-31T23:59:59Z" + eu, "= t last 03 8"},
		"an older level": {"t last 7 2026-03-12T12:20:00Z", "= t last 03 7", "t last 9 2026-03-10T12:10:00Z", "= t last 03 7",
			`DO $$ BEGIN ASSERT (SELECT count(*) FROM weir.outbox) = 1; END $$`},
		"a series goes on in the next period": {"t last 500 2026-03-10T12:10:00Z" + eu, "t last 3 2026-04-02T12:20:00Z" + us, "= t last 03 500, t last 04 503",
			"t last 400 2026-03-31T12:00:00Z" + eu, "= t last 03 400, t last 04 403"},
		"other dimensions end the series": {"t last 500 2026-03-10T12:10:00Z" + eu, "= t last 03 500",
			`INSERT INTO weir.meters (meter, valid_from, aggregate, mode) VALUES ('last', '2026-03-11Z', 'last', 'test')`,
			"t last 510 2026-03-12T12:10:00Z" + eu, "= t last 03 510"},
		"retention keeps a level": {"t last 9 2026-01-09T12:10:00Z" + eu, "t last 500 2026-01-10T12:10:00Z" + eu, "t last 0 2026-01-10T12:10:00Z", "= t last 01 500",
			settle, `DO $$ BEGIN ASSERT weir.trim_windows('0') = 2; END $$`, "t last 3 2026-03-10T12:20:00Z" + us, "= t last 03 503"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			play(t, db, append([]string{everyAggregate}, steps...)...)
		})
	}
}

// settle removes all items, as retention does with those that are settled.
const settle = `SET LOCAL session_replication_role = replica; DELETE FROM weir.deliveries; DELETE FROM weir.outbox`

// unsubscribed follows a change of customer. It notes that the earlier ones had no subscription, so they keep no usage
// that is still to be sent.
const unsubscribed = `; UPDATE weir.payers SET subscribed = (SELECT jsonb_object_agg(meter, '{}'::text) FROM weir.meters)`

// A correction goes where the original went, and a new destination starts from zero.
func TestDestinations(t *testing.T) {
	pgtest.Long(t)
	const (
		toA = `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'A')`
		toB = `UPDATE weir.customers SET customer = 'B'` + unsubscribed
		// A change ends windows at the next second. This keeps them open for a second change, however slow the test is.
		soon = `; UPDATE weir.payers SET since = since + interval '1 hour'`
		// A period that is still running, whatever today is.
		running = `INSERT INTO weir.edges VALUES ('t', '2026-03-01Z'), ('t', '2199-01-01Z')`
	)
	for name, steps := range map[string][]string{
		"a sum":   {"t sum 100 2026-03-10T12:10:00Z", "= A sum 03 100", toB, "t sum -30 2026-03-10T12:10:00Z", "t sum 5 2026-03-11T12:10:00Z", "= A sum 03 70, B sum 03 5"},
		"a count": {"t count 7 2026-03-10T12:10:00Z\nt count 7 2026-03-10T12:10:00Z", "= A count 03 2", toB, "t count -1 2026-03-10T12:10:00Z", "= A count 03 1"},
		"a maximum": {running, "t max 50 2026-03-10T12:10:00Z", "= A max 03 50", toB + soon, "t max 40 2026-03-10T12:10:00.5Z", "= A max 03 50, B max 03 40",
			"t max 52 2026-03-12T12:10:00Z", "= A max 03 50, B max 03 52",
			`UPDATE weir.customers SET customer = 'A'` + unsubscribed, "t max 53 2026-03-13T12:10:00Z", "= A max 03 53, B max 03 52"},
		"usage in a period's first second": {running, "t max 50 2026-03-01T00:00:00Z", "= A max 03 50", toB, "t max 40 2026-03-10T12:10:00Z", "= A max 03 50, B max 03 40"},
		"unique keys": {running, "t unique 1 2026-03-10T12:10:00Z {} ada\nt unique 1 2026-03-10T12:10:00Z {} bob", "= A unique 03 2", toB,
			"t unique 1 2026-03-11T12:10:00Z {} ada", "= A unique 03 2, B unique 03 1"},
		"a level":     {"t last 5 2026-03-10T12:10:00Z", "= A last 03 5", toB, "t last 5 2026-03-11T12:10:00Z", "= A last 03 5, B last 03 5"},
		"a new event": {running, "t max 50 2026-03-10T12:10:00Z", "= A max 03 50", `UPDATE weir.meters SET payload = '{"meter": "new"}'`, "t max 52 2026-03-11T12:10:00Z", "= A max 03 50, A new 03 52"},
		"reloaded customers": {running, "t max 50 2026-03-10T12:10:00Z", "= A max 03 50", `DELETE FROM weir.customers`, "= A max 03 50", toA,
			"t max 52 2026-03-11T12:10:00Z", "= A max 03 52"},
		"a change that left no request": {running, "t max 50 2026-03-10T12:10:00Z", "= A max 03 50", `SET LOCAL session_replication_role = replica; ` + toB,
			"t max 1 2026-03-11T12:10:00Z", "= A max 03 50", "t max 52 2026-03-12T12:10:00Z", "= A max 03 50, B max 03 52"},
		"a replaced item": {running, "t max 50 2026-03-10T12:10:00Z", "= A max 03 50", toB, "= A max 03 50",
			replaceForB, "t max 52 2026-03-12T12:10:00Z", "= A max 03 50, B max 03 52"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			play(t, db, append([]string{everyAggregate, toA}, steps...)...)
		})
	}
}

// replaceForB enqueues what weir replace would for the first item.
const replaceForB = `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
SELECT tenant_key, subject_kind, subject_ref || '~' || id, mode, mapping_version, payload || '{"customer": "B"}' FROM weir.outbox WHERE id = 1`

// An item for a wrong customer that is replaced after the right one was billed from zero isn't billed on top.
func TestReplacedMaximum(t *testing.T) {
	db := pgtest.Migrated(t)
	play(t, db, everyAggregate, `INSERT INTO weir.edges VALUES ('t', '2026-03-01Z'), ('t', '2199-01-01Z')`, "t max 50 2026-03-10T12:10:00Z", "= t max 03 50",
		`INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'B')`, "t max 52 2026-03-12T12:10:00Z", "= B max 03 52, t max 03 50", replaceForB)
	commit(t, db, func(tx pgx.Tx) error { return Replaced(t.Context(), tx, []int64{1}) })
	play(t, db, "= B max 03 52, t max 03 50")
}

// In the hour of the change, a correction for an earlier time goes to the old customer, and new usage to the new one.
func TestDestinationChangesWithinAWindow(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate)
	c := cutter(t, db.URL())
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('t', 'sum', 100)`)
	emitted(t, db, c, "")
	db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'B')`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT 't', 'sum', -30, at FROM weir.usage UNION ALL SELECT 't', 'sum', 20, now()`)
	emitted(t, db, c, "")
	const bills = `SELECT string_agg(customer || ' ' || sum, ', ' ORDER BY customer COLLATE "C")
		FROM (SELECT payload ->> 'customer' AS customer, sum((payload ->> 'value')::numeric) FROM weir.outbox GROUP BY 1) b`
	if got := text(t, db.Pool(), bills); got != "B 20, t 70" {
		t.Errorf("got %s", got)
	}
}

// After a wrong maximum is corrected, a true higher one is billed.
func TestLowerMaximum(t *testing.T) {
	pgtest.LongCore(t)
	const byHand = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('t', 'fix', 'test', '1', '{"customer": "t", "meter": "max", "value": "-990", "timestamp": "2026-03-11T12:00:00Z"}')`
	for enqueued, before := range map[int64]string{0: ``, -990: byHand} {
		db := pgtest.Migrated(t)
		play(t, db, everyAggregate, `t max 10 2026-03-10T12:00:00Z {"r":"eu"}`, `t max 1000 2026-03-11T12:00:00Z {"r":"eu"}`, "= t max 03 1000", before)
		commit(t, db, func(tx pgx.Tx) error {
			_, err := LowerMaximum(t.Context(), tx, WrongMaximum{TenantKey: "t", Meter: "max", Dimensions: map[string]string{"r": "eu"},
				At: time.Date(2026, 3, 11, 12, 0, 0, 0, time.UTC), To: decimal.NewFromInt(10), Enqueued: decimal.NewFromInt(enqueued)})
			return err
		})
		play(t, db, "= t max 03 10", `t max 12 2026-03-12T12:00:00Z {"r":"eu"}`, "= t max 03 12")
	}
}
