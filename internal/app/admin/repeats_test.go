package admin

import (
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Of a busy customer's items, a preview reads the latest, and the few that have a rejected item's time or rare quantity.
func TestSearchForRepeatsReadsFewItems(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 't', n, 'test', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', 7000000 + n, 'timestamp', 1700000000 + n)
  FROM generate_series(1, 2 * $1::int) n ORDER BY n`, mostCompared)
	rejected := func(value, at int64) rejectedUsage {
		return rejectedUsage{ref: "it", target: Usage{Customer: "cus_1", Meter: "tokens", Value: decimal.NewFromInt(value), At: time.Unix(at, 0).UTC()}}
	}
	items := []rejectedUsage{rejected(7000003, 1600000000), rejected(1, 1700000005)}
	x := newRepeats(items)
	if err := x.search(t.Context(), db.Pool(), "", inspect.Filter{Customers: []string{"cus_1"}}, items); err != nil {
		t.Fatal(err)
	}
	if len(x.added) > mostCompared+10 {
		t.Errorf("it has read %d items", len(x.added))
	}
	for i, want := range []string{"item 3, which has the same quantity", "item 5, which has the same time"} {
		if got := x.of(&items[i], original{}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
