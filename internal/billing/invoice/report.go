package invoice

import (
	"context"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/compare"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
)

// Report is the result of a comparison.
type Report struct {
	Lines    []verdict.Result `json:"lines"`
	Requests int              `json:"requests"`
	// Unreadable counts the items that name no customer and that the lane can't read. They count for no line.
	Unreadable int `json:"unreadable_items"`
	// Unlined is the usage without a line that waits for a person, as relays have found it. Recall sets it.
	Unlined []store.Stored `json:"unlined,omitempty"`
	// Excused is the usage without a line that isn't compared, as in a trial. Recall sets it.
	Excused []store.Stored `json:"excused,omitempty"`
	// Incomplete is why something that was asked for wasn't read from the provider, or "".
	Incomplete string `json:"incomplete,omitempty"`
}

// Count returns the number of lines with a status.
func (r *Report) Count(s verdict.Status) (n int) {
	for i := range r.Lines {
		if r.Lines[i].Status == s {
			n++
		}
	}
	return n
}

// Open returns the number of differences that wait for a person.
func (r *Report) Open() (n int) {
	for i := range r.Unlined {
		if !r.Unlined[i].Settling {
			n++
		}
	}
	for i := range r.Lines {
		if r.Lines[i].Flawed() && !r.Lines[i].Settled && !r.Lines[i].Settling {
			n++
		}
	}
	return n
}

// Compare compares the metered lines of the invoices that q selects with the lane's items. It changes nothing.
func Compare(ctx context.Context, c scope.Config, q feeds.Query) (*Report, error) {
	found, err := compare.Invoices(ctx, &c, q)
	if found == nil {
		return nil, err
	}
	return &Report{Lines: found.Lines, Requests: found.Requests, Unreadable: found.Unreadable, Incomplete: found.Incomplete}, err
}

// Recall adds to a report what only the stored results know: which differences are settled, and which usage has no line.
func Recall(ctx context.Context, c scope.Config, q feeds.Query, report *Report) error {
	stored, err := store.List(ctx, c.DB, store.Filter{Lane: c.Lane, Customer: q.Customer, Invoice: q.Invoice, Meter: q.Meter})
	lines := map[string]store.Stored{}
	for _, s := range stored {
		switch {
		case s.Invoice != "":
			lines[s.Key()] = s
		case s.Unsettled:
			report.Unlined = append(report.Unlined, s)
		case s.Status == verdict.NotCompared:
			report.Excused = append(report.Excused, s)
		}
	}
	for i := range report.Lines {
		r := &report.Lines[i]
		s, known := lines[r.Key()]
		r.Settling = s.Settling
		r.Settled = known && !s.Unsettled && r.Flawed() && s.Lacks.Equal(r.Shortfall())
	}
	return err
}

// Store keeps the results of a complete report. A line for which the lane has no usage at all is stored as not compared:
// another lane may send it, or it is from before weir did.
func Store(ctx context.Context, c scope.Config, report *Report) error {
	if report.Incomplete != "" {
		return nil
	}
	saved, _, err := progress.Read(ctx, &c)
	if err != nil {
		return err
	}
	if err := store.Keep(ctx, &c, report.Lines, &saved.Events); err != nil {
		return err
	}
	return store.EmptyCoveredGaps(ctx, c.DB, c.Lane)
}
