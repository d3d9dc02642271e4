package invoice

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/machine"
)

// Lanes is what is known of the finalized invoices of each lane.
type Lanes []store.Summary

// ReadLanes returns what a database knows. Only the first has the lines: the others are told how each round has ended.
func ReadLanes(ctx context.Context, db machine.DB, first bool) (Lanes, error) {
	lanes, err := store.Summarize(ctx, db)
	if !first {
		for i, l := range lanes {
			lanes[i] = store.Summary{Lane: l.Lane, ComparedAt: l.ComparedAt, Problem: l.Problem}
		}
	}
	return lanes, err
}

// Total returns the counts of all lanes together.
func (lanes Lanes) Total() (t store.Summary) {
	for _, l := range lanes {
		t.Equal += l.Equal
		t.Unsettled += l.Unsettled
		t.Settled += l.Settled
		t.NotCompared += l.NotCompared
		t.Settling += l.Settling
		t.Unpriced += l.Unpriced
	}
	return t
}

// Differ says how many lines differ, or is "".
func (lanes Lanes) Differ() string {
	if n := lanes.Total().Differing(); n > 0 {
		return linesDiffer(n)
	}
	return ""
}

func linesDiffer(n int) string {
	return units.Agreeing(n, "invoice line differs from the recorded usage.", "invoice lines differ from the recorded usage.")
}

// invoicesFor is how long a comparison of invoices counts as recent.
const invoicesFor = 26 * time.Hour

// Of returns the summary of a lane, which is empty if nothing is known of it.
func (lanes Lanes) Of(lane string) store.Summary {
	if i := slices.IndexFunc(lanes, func(s store.Summary) bool { return s.Lane == lane }); i >= 0 {
		return lanes[i]
	}
	return store.Summary{}
}

// Gap says why the invoices of a lane aren't verified, or is "".
func (lanes Lanes) Gap(lane string, now time.Time) string {
	switch s := lanes.Of(lane); {
	case s.Problem != "":
		return fmt.Sprintf("The invoices of lane `%s`: the latest comparison was incomplete (%s). A relay will try again.",
			lane, s.Problem)
	case s.ComparedAt == nil || now.Sub(*s.ComparedAt) > invoicesFor:
		return fmt.Sprintf("The invoices of lane `%s`: no relay has compared them in the last 26 hours.", lane)
	case s.NotCompared > 0:
		return fmt.Sprintf("The invoices of lane `%s`: %s couldn't be compared. `weir invoices` says why.", lane, units.Plural(s.NotCompared, "line"))
	}
	return ""
}
