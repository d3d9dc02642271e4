package explain

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count"
)

// The provider kept 80 from before a failover, and got the difference: it has what was used, not the sum of the items.
func TestAfterAFailover(t *testing.T) {
	for _, used := range []int64{120, 30} {
		w := newWorld(t)
		w.use("acme", "tokens", time.Minute, int(used), "small")
		w.send()
		w.must(pgx.BeginFunc(t.Context(), w.db.Pool(), func(tx pgx.Tx) error {
			_, err := count.Correct(t.Context(), tx, []int64{1}, decimal.NewFromInt(80-used))
			return err
		}))
		w.send()
		bill := w.read(Query{Name: "cus_1", Meter: "tokens", Hour: begins}).Bills[0]
		for _, l := range []Ledger{bill.Ledger, bill.Detail.Ledger} {
			if l.Sent.IntPart() != used || len(l.Steps) > 0 || len(bill.Detail.Items) != 2 {
				t.Errorf("%d were used: got %+v, with the items %+v", used, l, bill.Detail.Items)
			}
		}
	}
}
