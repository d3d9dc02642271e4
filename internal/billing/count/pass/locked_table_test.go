package pass

import (
	"errors"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// While a whole table is locked, no window is held and no tenant set aside. So the first cut after it emits all.
func TestLockedTableIsNobodysFault(t *testing.T) {
	pgtest.LongCore(t)
	for _, lock := range []string{"weir.outbox IN SHARE MODE", "weir.deliveries IN SHARE MODE", "weir.holds"} {
		t.Run(lock, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, api)
			tx, err := db.Pool().Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback(t.Context()) //nolint:errcheck // it only locks
			if _, err := tx.Exec(t.Context(), `LOCK `+lock); err != nil {
				t.Fatal(err)
			}
			c := cutter(t, db.URL())
			insert(t, db, "t1 api 1 2026-03-10T12:10:00Z\nt2 api 1 2026-03-10T12:10:00Z")
			for range 4 { // every third refusal would look for a tenant
				if _, err := c.Cut(t.Context()); !errors.Is(err, store.ErrBusy) {
					t.Fatalf("want ErrBusy, got %v", err)
				}
			}
			if err := tx.Rollback(t.Context()); err != nil {
				t.Fatal(err)
			}
			cutAll(t, c)
			if got := text(t, db.Pool(), `SELECT count(*) FILTER (WHERE revision = 1) || ' ' || count(held) FROM weir.windows`); got != "2 0" {
				t.Errorf("want both windows emitted and none held, got %s", got)
			}
		})
	}
}
