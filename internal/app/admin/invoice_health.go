package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/invoice"
)

// InvoiceLanes is what is known of the finalized invoices of each lane.
type InvoiceLanes []invoice.Summary

// firstWithin is how long the overview of another database waits for the first.
const firstWithin = 2 * time.Second

// invoiceLanes returns what the first database knows. If that is another one and doesn't answer, each lane has that problem.
func (db *Database) invoiceLanes(ctx context.Context) (InvoiceLanes, error) {
	if db.Settings.First() {
		return invoice.Summarize(ctx, db)
	}
	ctx, cancel := context.WithTimeout(ctx, firstWithin)
	defer cancel()
	lanes, err := invoice.Summarize(ctx, db.First())
	if err != nil {
		lanes = nil
		for _, name := range slices.Sorted(maps.Keys(db.Settings.Lanes)) {
			if db.isStripe(name) {
				lanes = append(lanes, invoice.Summary{Lane: name, Problem: fmt.Sprintf("not compared: database %s: %v", db.Settings.Labels()[0], err)})
			}
		}
	}
	return lanes, nil
}

// Total returns the counts of all lanes together.
func (lanes InvoiceLanes) Total() (t invoice.Summary) {
	for _, l := range lanes {
		t.Equal, t.Unsettled, t.Settled, t.NotCompared = t.Equal+l.Equal, t.Unsettled+l.Unsettled, t.Settled+l.Settled, t.NotCompared+l.NotCompared
	}
	return t
}

// differ says how many lines differ, or is "".
func (lanes InvoiceLanes) differ() string {
	if n := lanes.Total().Unsettled; n > 0 {
		return agreeing(int64(n), "invoice line differs from weir's number.", "invoice lines differ from weir's numbers.")
	}
	return ""
}

func (lanes InvoiceLanes) needs() []Need {
	if text := lanes.differ(); text != "" {
		return []Need{{Kind: "invoice", Level: monitor.Bad, Fails: true, Text: text, More: "`weir invoices late` shows the customers, amounts and causes. `weir invoices carry` or `weir invoices write-off` settles them."}}
	}
	return nil
}

// invoicesFor is how long a comparison of invoices counts as recent.
const invoicesFor = 26 * time.Hour

// of returns the summary of a lane, which is empty if nothing is known of it.
func (lanes InvoiceLanes) of(lane string) invoice.Summary {
	if i := slices.IndexFunc(lanes, func(s invoice.Summary) bool { return s.Lane == lane }); i >= 0 {
		return lanes[i]
	}
	return invoice.Summary{}
}

// gap says why the invoices of a Stripe lane aren't verified, or is "".
func (lanes InvoiceLanes) gap(lane string, now time.Time) string {
	switch s := lanes.of(lane); {
	case s.Problem != "":
		return fmt.Sprintf("The invoices of lane `%s`: %s.", lane, s.Problem)
	case s.ComparedAt == nil || now.Sub(*s.ComparedAt) > invoicesFor:
		return fmt.Sprintf("The invoices of lane `%s`: no relay has compared them in the last 26 hours.", lane)
	case s.NotCompared > 0:
		return fmt.Sprintf("The invoices of lane `%s`: %s couldn't be compared. `weir invoices` says why.", lane, units.Plural(s.NotCompared, "line"))
	}
	return ""
}
