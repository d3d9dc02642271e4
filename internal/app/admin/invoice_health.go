package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/invoice"
)

// InvoiceLanes is what is known of the finalized invoices of each lane.
type InvoiceLanes []invoice.Summary

// invoiceLanes returns what this database knows. Only the first has the lines: the others are told how each round has ended.
func (db *Database) invoiceLanes(ctx context.Context) (InvoiceLanes, error) {
	lanes, err := invoice.Summarize(ctx, db)
	if !db.Settings.First() {
		for i, l := range lanes {
			lanes[i] = invoice.Summary{Lane: l.Lane, ComparedAt: l.ComparedAt, Problem: l.Problem}
		}
	}
	return lanes, err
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

func (lanes InvoiceLanes) needs() []health.Problem {
	if text := lanes.differ(); text != "" {
		return []health.Problem{{Code: "invoice.differs", Level: health.Bad, Unbilled: true, Text: text, Fix: "`weir invoices late` shows the customers, amounts and causes, and how to settle them."}}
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

// gap says why the invoices of a lane aren't verified, or is "".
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
