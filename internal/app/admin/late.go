package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/invoice"
)

// LateLine is a line, or usage without one, whose difference waits for a person.
type LateLine struct {
	invoice.Stored
	Amount decimal.Decimal `json:"amount"` // of usage that isn't billed; negative if too much is
	Missed decimal.Decimal `json:"missed"` // the part of it that the provider has accepted, and that can be carried forward
}

// LateLines returns stored lines with their amounts, by customer.
func LateLines(stored []invoice.Stored) []LateLine {
	lines := make([]LateLine, len(stored))
	for i, s := range stored {
		lines[i] = LateLine{s, s.Open(), s.Missed()}
	}
	slices.SortFunc(lines, func(a, b LateLine) int {
		return cmp.Or(cmp.Compare(a.Customer, b.Customer), a.Start.Compare(b.Start), cmp.Compare(a.ID, b.ID))
	})
	return lines
}

// LateUsage returns the unsettled lines that a filter selects.
func (db *Database) LateUsage(ctx context.Context, f invoice.Filter) ([]LateLine, error) {
	for _, given := range []string{f.Lane, f.Customer, f.Invoice, f.Meter} {
		if _, err := CheckText(given); given != "" && err != nil {
			return nil, action.Inputf("%w", err)
		}
	}
	f.Unsettled = true
	stored, err := invoice.List(ctx, db, f)
	return LateLines(stored), err
}

// Planner says how a line is settled.
type Planner func(*invoice.Stored) (*invoice.Settlement, error)

// Carrier returns a Planner that asks the provider about a line again, and bills what it lacks in the current period.
func (db *Database) Carrier(ctx context.Context, maxRequests int) Planner {
	type lane struct {
		config invoice.Config
		spend  func(context.Context, int) error
	}
	opened, budget := map[string]lane{}, &invoice.Budget{Max: maxRequests}
	return func(s *invoice.Stored) (_ *invoice.Settlement, err error) {
		l, known := opened[s.Lane]
		if !known {
			if l.config, l.spend, err = db.invoiceLane(s.Lane); err != nil {
				return nil, err
			}
			opened[s.Lane] = l
		}
		before := budget.Used
		plan, err := invoice.PlanCarry(ctx, l.config, s, budget)
		if err != nil && budget.Used >= budget.Max {
			err = fmt.Errorf("%w: raise --max-requests, or select fewer lines", err)
		}
		return plan, cmp.Or(err, l.spend(ctx, budget.Used-before))
	}
}
