package invoice

import (
	"context"
	"math/bits"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Usage that somebody else has sent may make a carry wrong while it can still be taken back: see feeds.TotalReader.

// lastRecall is how long before a line's end a round looks at its carries for the last time.
const lastRecall = 10 * time.Minute

// watchCarries makes the accounts due in which a surplus has appeared since usage was carried. No event tells of that,
// so each look costs a request.
func (r *round) watchCarries(ctx context.Context) error {
	if _, tells := r.feed.(feeds.TotalReader); !tells {
		return nil
	}
	carried, err := store.OpenCarries(ctx, r.DB, r.Lane, r.Mode)
	if err != nil {
		return err
	}
	p := r.planner()
	p.Budget = r.share()
	defer func() { r.budget.Used += p.Budget.Used }()
	for i := range carried {
		s := &carried[i]
		d := s.Debt()
		carriedAt, closes := s.LatestCarry()
		canRecall := s.Facts.Formula == ledger.Sum && r.now.Before(closes)
		if !canRecall {
			continue
		}
		r.Appointments = append(r.Appointments, closes.Add(-lastRecall))
		endsSoon := closes.Sub(r.now) <= 2*r.Interval+lastRecall
		if !endsSoon && r.looksWithin(&d, r.now.Sub(carriedAt)) == r.looksWithin(&d, r.SettledAt.Sub(carriedAt)) {
			continue
		}
		if p.Budget.Used >= p.Budget.Max || time.Now().After(r.saving.deadline) {
			continue // there are later looks, and the invoice shows a surplus in any case
		}
		since, err := r.surplusSince(ctx, s, &d, carriedAt)
		if err != nil {
			return err
		}
		surplus, err := p.HasSurplus(ctx, s, since)
		r.noteProblem(err)
		if surplus {
			r.Updated = append(r.Updated, s.Customer)
		}
	}
	return nil
}

// invoicedUntilSQL returns the end of an account's latest line before $5, or else $6. A threshold invoice ends no line.
const invoicedUntilSQL = `
SELECT coalesce(max(period_end) FILTER (WHERE invoice <> '' AND period_end <= $5 AND NOT facts -> 'Line' ? 'Interim'), $6)
  FROM weir.invoice_lines
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4)`

// surplusSince is Debt.SurplusSince for the line that has got a carry, without asking the provider when that began.
func (r *round) surplusSince(ctx context.Context, s *store.Stored, d *settle.Debt, carriedAt time.Time) (time.Time, error) {
	var open settle.Opening
	err := fetch.Rows(ctx, r.DB, "read invoice lines", invoicedUntilSQL, r.Lane, r.Mode, s.Customer, s.Meter, carriedAt, s.Start).
		One(&open.Start)
	return d.SurplusSince(&open), err
}

// looksWithin returns how many looks at a carry are due in some time after it. With hourly rounds, that is one after
// 1, 2, 4, 8 hours and so on. Dropped usage, which Stripe advises to report again, also gets one on each of the first
// 40 days. Late usage is too common for that.
func (r *round) looksWithin(d *settle.Debt, age time.Duration) int {
	if age <= 0 {
		return 0
	}
	interval := max(r.Interval, time.Microsecond)
	looks := 1 + bits.Len64(uint64(age/interval))
	if d.EndedWithItsPrice() {
		looks += int(min(age, feeds.LookBack) / (roundsPerSweep * interval))
	}
	return looks
}
