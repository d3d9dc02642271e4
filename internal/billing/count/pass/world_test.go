package pass

import (
	"errors"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/counttest"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const (
	api            = counttest.API
	billSQL        = counttest.BillSQL
	billedSQL      = counttest.BilledSQL
	everyAggregate = counttest.EveryAggregate
	itemListSQL    = counttest.ItemListSQL
)

var (
	commit     = counttest.Commit
	difference = counttest.Difference
	hold       = counttest.Hold
	inOrder    = counttest.InOrder
	insert     = counttest.Insert
	pairs      = counttest.Pairs
	rowsOf     = counttest.RowsOf
	text       = counttest.Text
)

// cutter returns a Cutter with the connections of a relay.
func cutter(t *testing.T, url string) *Cutter {
	t.Helper()
	return &Cutter{DB: pgtest.Open(t, url, machine.SessionParameters())}
}

// cutAll cuts until there is nothing to do, and returns the sum of all cuts.
func cutAll(t *testing.T, c *Cutter) (sum Cut) {
	t.Helper()
	for more := true; more; {
		done, err := c.Cut(t.Context())
		if err != nil && !errors.Is(err, store.ErrBusy) {
			t.Fatal(err)
		}
		sum.Rows, sum.Items, sum.Held, sum.Next = sum.Rows+done.Rows, sum.Items+done.Items, done.Held, done.Next
		more = err != nil || done.More
	}
	return sum
}

// emitted inserts rows, has every window emit that has changed, and returns the new items.
func emitted(t *testing.T, db *pgtest.DB, c *Cutter, lines string) string {
	t.Helper()
	before := text(t, db.Pool(), `SELECT coalesce(max(id), 0)::text FROM weir.outbox`)
	insert(t, db, lines)
	cutAll(t, c)
	db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at > now()`)
	cutAll(t, c)
	return text(t, db.Pool(), itemListSQL, before)
}
