package verdict

import (
	"fmt"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// weir has sent 10 to a line, and counted 100 for another job.
func TestLinesOfTwoReporters(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	end, sent := start.AddDate(0, 1, 0), start.AddDate(0, 0, 20)
	for name, tt := range map[string]struct {
		quantity, unsent int64
		whole            bool
		want             string
	}{
		"both are right":                       {110, 0, false, "equal"},
		"the job has reported before weir ran": {500, 0, false, "not_compared"},
		"the job has gone on":                  {120, 0, true, "differs old_reporter 10"},
		"the job has lost usage":               {90, 0, true, "differs old_reporter -20"},
		"weir's own usage lacks":               {4, 0, false, "differs less_at_provider -106"},
		"the job's part hides an unsent item":  {500, 7, false, "differs unsent -7"},
	} {
		t.Run(name, func(t *testing.T) {
			r := &Result{Start: start, End: end, Drafted: end, Fixed: end, Quantity: decimal.NewFromInt(tt.quantity), Status: NotCompared}
			line := newTally(r)
			line.formula = ledger.Sum
			line.reported = &reported{amount: decimal.NewFromInt(100), whole: tt.whole}
			line.add(&ledger.Entry{State: machine.Accepted, Attempted: sent, Accepted: sent, At: sent, Value: decimal.NewFromInt(10)})
			if tt.unsent != 0 {
				line.add(&ledger.Entry{State: machine.Pending, At: sent, Value: decimal.NewFromInt(tt.unsent)})
			}
			judgeShared(line, func(*feeds.Line) (feeds.Terms, error) { return feeds.Terms{}, nil })
			got := string(r.Status)
			for _, c := range r.Causes {
				got += fmt.Sprint(" ", c.Code, " ", c.Quantity)
			}
			if got != tt.want || r.Shortfall().IntPart() != -r.Difference.Decimal.IntPart() {
				t.Errorf("want %s, got %s: %+v", tt.want, got, r)
			}
		})
	}
}
