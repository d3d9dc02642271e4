package count

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/counttest"
	"github.com/weir-relay/weir/internal/billing/count/pass"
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
func cutter(t *testing.T, url string) *pass.Cutter {
	t.Helper()
	return &pass.Cutter{DB: pgtest.Open(t, url, machine.SessionParameters())}
}

// cutAll cuts until there is nothing to do, and returns the sum of all cuts.
func cutAll(t *testing.T, c *pass.Cutter) (sum pass.Cut) {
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

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }
