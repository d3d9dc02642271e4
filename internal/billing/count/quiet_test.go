package count

import (
	"context"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The cheap look never hides rows, a due window or a request from the next cut.
func TestQuietSeesWork(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := &Counter{Cutter: *cutter(t, db.URL()), Sparing: time.Hour}
	quiet := func() bool { return glance(t.Context(), c.DB.(store.Queryer), c.plan().QuietSince()).Quiet }
	settle := func() {
		t.Helper()
		for settled := false; !settled; settled = !c.plan().QuietSince().IsZero() {
			if c.count(t.Context(), 0); c.Status().Error != "" {
				t.Fatal(c.Status().Error)
			}
		}
		if !quiet() {
			t.Fatal("not quiet after a cut that found nothing")
		}
	}
	const use = `INSERT INTO weir.usage (tenant_key, meter) VALUES ('acme', 'api')`
	settle()
	long, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer long.Rollback(t.Context()) //nolint:errcheck // it is committed
	if _, err := long.Exec(t.Context(), use); err != nil {
		t.Fatal(err)
	}
	for _, sql := range []string{use, `UPDATE weir.windows SET next_at = now()`, `INSERT INTO weir.flushes (tenant_key) VALUES ('other')`,
		`UPDATE weir.cursors SET history = 'before a failover'`, ""} {
		if sql != "" {
			db.Exec(t, sql)
		} else if err := long.Commit(t.Context()); err != nil { // the cursor has passed it while it ran
			t.Fatal(err)
		}
		if quiet() {
			t.Errorf("quiet after %q", sql)
		}
		settle()
	}
	if c.plan().Tick(time.Now().Add(time.Hour), 0) == cadence.Glance {
		t.Error("quiet for longer than Sparing")
	}
}

// A relay whose clock is ahead doesn't cut each second for a window that the database doesn't find due.
func TestEarlyClockCausesNoCut(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('acme', 'api')`)
	c := &Counter{Cutter: *cutter(t, db.URL()), Position: func() uint64 { return 1 }}
	c.tick(t.Context())
	for _, due := range []bool{false, true} {
		db.Exec(t, `UPDATE weir.windows SET next_at = now() + interval '1 hour'`)
		c.count(t.Context(), 1)
		db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE $1`, due)
		c.plan().Glanced(time.Now(), 1, cadence.Sight{Quiet: true}) // a window is due now, and no other test's transaction runs
		cut := false
		c.Prepare = func(context.Context) { cut = true }
		c.tick(t.Context())
		if cut != due {
			t.Errorf("due: %t, but cut: %t", due, cut)
		}
	}
}
