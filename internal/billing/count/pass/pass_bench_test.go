package pass

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// acceptAllSQL has the provider accept all items, so that their windows may make the next ones.
const acceptAllSQL = `
UPDATE weir.deliveries
   SET from_state = state, state = 'leased', attempts = 1, lease_token = 1, lease_owner = 'relay',
       first_attempt_at = now(), lease_expires_at = now()
 WHERE open;
UPDATE weir.deliveries
   SET from_state = state, state = 'accepted', accepted_at = now(), lease_owner = NULL, lease_expires_at = NULL
 WHERE open`

// BenchmarkPass measures a pass in which each of 5,000 windows of a sum gains a row and makes an early item. It reports
// the time for one window: of the whole pass, of folding, and of emitting with the item's insert.
func BenchmarkPass(b *testing.B) {
	windows := pgtest.Size(5000)
	db := pgtest.Migrated(b)
	c := &Cutter{DB: relaytest.Pool(b, db)}
	db.Exec(b, `INSERT INTO weir.meters (meter, aggregate, mode, every, early_every) VALUES ('api', 'sum', 'test', '1 minute', '1 second')`)
	db.Exec(b, `CREATE TABLE public.began AS SELECT now()`) // all rows are of one window
	addRows := func() {
		db.Exec(b, acceptAllSQL)
		db.Exec(b, `UPDATE weir.windows SET early_at = now() WHERE early_at > now()`) // as if every had passed
		db.Exec(b, `INSERT INTO weir.usage (tenant_key, meter, at) SELECT n, 'api', (TABLE public.began) FROM generate_series(1, $1::int) n`, windows)
	}
	addRows()
	timePass(b, c, windows) // it creates the windows, and prepares the statements

	var folding, emitting time.Duration
	for b.Loop() {
		b.StopTimer()
		addRows()
		b.StartTimer()
		fold, emit := timePass(b, c, windows)
		folding += fold
		emitting += emit
	}
	perWindow := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(b.N*windows) }
	b.ReportMetric(perWindow(b.Elapsed()), "µs/window")
	b.ReportMetric(perWindow(folding), "fold-µs/window")
	b.ReportMetric(perWindow(emitting), "emit-µs/window")
}

// timePass takes those steps of pass.run that sums need, and returns how long folding and emitting took. It fails unless
// each window has got a row and made an item.
func timePass(b *testing.B, c *Cutter, windows int) (folding, emitting time.Duration) {
	ctx := b.Context()
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	tx, err := store.Begin(ctx, c.DB, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, &store.Wire{})
	must(err)
	defer tx.Rollback(ctx) //nolint:errcheck // it has usually committed
	p := c.newPass(tx)
	must(p.readCursor(ctx))
	must(p.findWork(ctx))
	must(p.claim(ctx, false))

	began := time.Now()
	must(p.fold(ctx, c.aside))
	must(p.tx.Await(ctx))
	folding = time.Since(began)

	began = time.Now()
	must(p.emit(ctx, c.aside))
	emitting = time.Since(began)

	must(p.move(ctx))
	if p.done.Rows != int64(windows) || p.done.Items != windows {
		b.Fatalf("want %d rows and as many items, got %+v", windows, p.done)
	}
	return folding, emitting
}
