package invoice

import (
	"context"
	"maps"
	"time"

	"github.com/weir-relay/weir/internal/core/allowance"
)

// share returns the requests for one listing. What is left must last for a month of sweeps.
func (r *round) share() *Budget {
	return &Budget{Max: min(r.budget.Max-r.budget.Used, max(1, r.budget.Max/30))}
}

// spend deducts the requests that the round has made since it last did.
func (r *round) spend(ctx context.Context) error {
	requests := r.budget.Used - r.saving.spent
	r.saving.spent = r.budget.Used
	return r.Reads.Spend(ctx, requests)
}

const (
	// paidFor is how long a paid invoice counts. It bridges a month of 31 days.
	paidFor = 32 * 24 * time.Hour
	// leastVisited is the least number of customers for whom a provider without an allotment is given one.
	leastVisited = 500
)

// allotment returns how many reads the provider allows the account in 30 days, as far as its invoices show. It forgets
// those that no longer count. A provider that is asked customer by customer has no such rule, so each customer counts.
func (p *Position) allotment(feed Feed, now time.Time) int {
	if _, visits := feed.(*visitor); visits {
		return allowance.PerPayment * max(leastVisited, len(p.Visits))
	}
	payments := 0
	oldest := now.Add(-paidFor).UTC().Format(time.DateOnly)
	maps.DeleteFunc(p.Paid, func(day string, _ int) bool { return day <= oldest })
	for _, n := range p.Paid {
		payments += n
	}
	return allowance.PerPayment * payments
}
