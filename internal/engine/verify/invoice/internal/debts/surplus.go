package invoice

import (
	"context"
	"errors"
	"math/bits"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// Usage that somebody else has sent shows on an invoice only when it is too late to take a carry back. So a round also
// asks for the provider's running total. surplus.go in package settle says what follows from it.

// totalReader is a Feed that tells what it has counted before that is invoiced.
type totalReader interface {
	// Total returns a customer's usage of a meter between two full minutes.
	Total(ctx context.Context, customer, meterID string, in Span, b *Budget) (decimal.Decimal, error)
}

// hasSurplus reports whether the provider has surely counted more for a line's account since some time than weir can
// explain. It returns false if the provider doesn't tell, or the key may not ask.
func (p *planner) hasSurplus(ctx context.Context, s *Stored, since time.Time) (bool, error) {
	reader, tells := p.feed.(totalReader)
	in := Span{Start: since.Truncate(time.Minute), End: p.now.Truncate(time.Minute).Add(time.Minute)}
	if !tells || s.facts.Formula == reconcile.Last || !in.Start.Before(in.End) {
		return false, nil
	}
	// THE PROVIDER IS ASKED FIRST, so that each of weir's items in its total is known to be sent.
	var counted decimal.Decimal
	for _, id := range p.metersOf(ctx, s, in.Start) {
		total, err := reader.Total(ctx, s.Customer, id, in, p.budget)
		if errors.Is(err, ErrPermission) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		counted = counted.Add(total)
	}
	if !counted.IsPositive() {
		return false, nil
	}
	sent, err := p.mostSent(ctx, s, in)
	if err != nil {
		return false, err
	}
	rounding := counted.Shift(-9) // the provider may add up doubles
	if counted.Sub(sent).LessThanOrEqual(rounding) {
		return false, nil
	}
	return p.accountsForAll(ctx, s, in)
}

// sumsLag is how long weir allows a correction to be missing from the provider's running total.
const sumsLag = 15 * time.Minute

// mostSent returns the most that weir's items of some time can have added to the provider's total.
func (p *planner) mostSent(ctx context.Context, s *Stored, in Span) (sent decimal.Decimal, err error) {
	surelyCounted := func(it *ledger.Entry) bool { return it != nil && it.Arrived() && p.now.Sub(it.Accepted) > sumsLag }
	runs := &ledger.Runs{
		Spans:    map[string][]ledger.Span{s.Customer: {cutAt(in.Start), cutAt(in.End)}},
		Suffices: func(*ledger.Entry) bool { return true },
	}
	_, err = p.eachRun(ctx, in.Start, ledger.OfCustomers(s.names()), runs, func(it *ledger.Entry) {
		if it.Customer != s.Customer || it.Meter != s.Meter || !in.has(it.At) {
			return
		}
		amount := totalOf(it, s.facts.Formula).Numbers(s.facts.Formula)[0]
		attempted := !it.Attempted.IsZero() || it.Arrived() || it.State == machine.Uncertain
		mayRaise := amount.IsPositive() && attempted && !it.Refused && !surelyCounted(it.Cancel)
		surelyLowers := amount.IsNegative() && surelyCounted(it) && it.Cancel == nil
		if mayRaise || surelyLowers {
			sent = sent.Add(amount)
		}
	})
	return sent, err
}

// accountsForAll reports whether the items that weir can read should be all usage of a line's account in some time.
// They aren't if retention has removed some, or if another job reports a part, as around a cutover.
func (p *planner) accountsForAll(ctx context.Context, s *Stored, in Span) (bool, error) {
	line := Result{
		Line:  Line{Customer: s.Customer, Start: in.Start, End: in.End, Drafted: p.now, Fixed: p.now},
		Meter: s.Meter,
		facts: facts{Formula: s.facts.Formula},
	}
	c := p.comparison([]Result{line}, p.budget)
	if err := inOrder(ctx, c.count, c.addReported); err != nil {
		return false, err
	}
	t := c.tallies[0]
	return in.Start.After(c.forgotten) && t.unreadable == "" && t.reported == nil, nil
}

// openCarriesSQL selects the lines and gaps whose carry by the policy may not be invoiced yet, the most urgent first.
const openCarriesSQL = `
 WHERE id = ANY (ARRAY(SELECT id FROM weir.invoice_lines WHERE review_until > now() AND carried > 0))
   AND exporter || '' = $1 AND mode = $2 AND decisions @? '$[*].cost'
 ORDER BY review_until, id`

// lastRecall is how long before a line's end a round looks at its carries for the last time.
const lastRecall = 10 * time.Minute

// watchCarries makes the accounts due in which a surplus has appeared since usage was carried. No event tells of that,
// so each look costs a request.
func (r *round) watchCarries(ctx context.Context) error {
	if _, tells := r.feed.(totalReader); !tells {
		return nil
	}
	carried, err := list(ctx, r.DB, openCarriesSQL, r.Lane, r.Mode)
	if err != nil {
		return err
	}
	p := r.planner()
	p.budget = r.share()
	defer func() { r.budget.Used += p.budget.Used }()
	for i := range carried {
		s := &carried[i]
		d := s.debt()
		carriedAt, closes := s.latestCarry()
		canRecall := s.facts.Formula == reconcile.Sum && r.now.Before(closes)
		if !canRecall {
			continue
		}
		r.appointments = append(r.appointments, closes.Add(-lastRecall))
		endsSoon := closes.Sub(r.now) <= 2*r.Interval+lastRecall
		if !endsSoon && r.looksWithin(&d, r.now.Sub(carriedAt)) == r.looksWithin(&d, r.SettledAt.Sub(carriedAt)) {
			continue
		}
		if p.budget.Used >= p.budget.Max || time.Now().After(r.saving.deadline) {
			continue // there are later looks, and the invoice shows a surplus in any case
		}
		since, err := r.surplusSince(ctx, s, &d, carriedAt)
		if err != nil {
			return err
		}
		surplus, err := p.hasSurplus(ctx, s, since)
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
func (r *round) surplusSince(ctx context.Context, s *Stored, d *settle.Debt, carriedAt time.Time) (time.Time, error) {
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
		looks += int(min(age, lookBack) / (roundsPerSweep * interval))
	}
	return looks
}

// latestCarry returns when some of the line's usage was last carried, and when the line ends that has got it. See
// planDecision for how that follows from review_until.
func (s *Stored) latestCarry() (at, closes time.Time) {
	closes = s.reviewUntil
	for _, made := range s.decisions {
		if made.Carried.IsPositive() {
			at = made.At
		}
		if made.Floor.IsPositive() {
			closes = s.reviewUntil.Add(-recent)
		}
	}
	return at, closes
}
