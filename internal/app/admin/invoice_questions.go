package admin

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/store"
	"github.com/weir-relay/weir/internal/engine/verify/payers"
)

// invoiceQuestions returns the problems of the sent usage that may be free, and the lanes without its lines.
func (db *Database) invoiceQuestions(ctx context.Context, lanes InvoiceLanes) (all []problem.Case, rest InvoiceLanes) {
	if lanes.Total().Unsettled == 0 {
		return nil, lanes
	}
	questions, err := store.Questions(ctx, db, ledger.NamedCustomers)
	if err != nil {
		return []problem.Case{problem.Unchecked("Usage without a subscription or a price", err)}, lanes
	}
	rest = slices.Clone(lanes)
	for _, q := range questions {
		all = append(all, payers.Question(problem.Subject{Lane: q.Lane, Meter: q.Meter, Customer: q.Customer}, q.Amount, q.Answer))
		if i := slices.IndexFunc(rest, func(l store.Summary) bool { return l.Lane == q.Lane }); i >= 0 {
			rest[i].Unsettled = max(0, rest[i].Unsettled-q.Lines) // a round may have stored lines since they were counted
		}
	}
	return all, rest
}
