package verdict

import (
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// The line lacks one of two equal items. It is more likely to have the one that was accepted in time.
func TestAnUncertainItemIsTheLikelierCause(t *testing.T) {
	end := time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC)
	sent, five := end.Add(-time.Minute), decimal.NewFromInt(5)
	r := &Result{Start: end.AddDate(0, -1, 0), End: end, Drafted: end, Fixed: end.Add(time.Hour), Quantity: five, Status: NotCompared}
	line := newTally(r)
	line.formula = ledger.Sum
	usage := ledger.Usage{At: end.Add(-time.Hour), Value: five}
	line.add(&ledger.Entry{State: machine.Accepted, Attempted: sent, Accepted: sent, Usage: usage})
	line.add(&ledger.Entry{State: machine.Uncertain, Attempted: sent, Usage: usage})
	judge(line, func(*feeds.Line) (feeds.Terms, error) { return feeds.Terms{}, nil })
	if len(r.Causes) != 1 || r.Causes[0].Code != Uncertain {
		t.Errorf("want the cause uncertain, got %+v", r.Causes)
	}
}
