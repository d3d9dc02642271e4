package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The cheap look never hides rows, a due window or a request from the next cut.
func TestQuietSeesWork(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := &Counter{Cutter: *cutter(t, db.URL()), Sparing: time.Hour}
	settle := func() {
		t.Helper()
		for c.seenQuiet = (time.Time{}); c.seenQuiet.IsZero(); c.beside.Wait() {
			if c.count(t.Context(), 0); c.Status().Error != "" {
				t.Fatal(c.Status().Error)
			}
		}
		if !c.quiet(t.Context()) {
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
	for _, sql := range []string{use, `UPDATE weir.windows SET next_at = now()`, `INSERT INTO weir.flushes (tenant_key) VALUES ('other')`, ""} {
		if sql != "" {
			db.Exec(t, sql)
		} else if err := long.Commit(t.Context()); err != nil { // the cursor has passed it while it ran
			t.Fatal(err)
		}
		if c.quiet(t.Context()) {
			t.Errorf("quiet after %q", sql)
		}
		settle()
	}
	if c.seenQuiet = time.Now().Add(-time.Hour); c.quiet(t.Context()) {
		t.Error("quiet for longer than Sparing")
	}
}
