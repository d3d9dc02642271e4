package settle

import (
	"slices"
	"time"
)

// Opening is the line that would bill usage now.
type Opening struct {
	Place               // its term ends now, and has the latest price that weir has heard of
	Obstacle   Obstacle // if there is no such line, or it may not be paid exactly once
	Subscribed bool     // a subscription has a price for the meter, and hasn't ended
	Quote      Quote
	// InvoicedUntil is the end of the account's latest finalized line, or zero.
	InvoicedUntil time.Time

	running []Term // since when each subscription that goes on has had the meter
}

// HasRivalOf reports whether another subscription, which goes on, had the meter at the time of the usage that a line
// lacks. The provider gives that one the usage too, and its line may not be invoiced yet.
func (o *Opening) HasRivalOf(d *Debt) bool {
	return d.Lined && d.Amount.IsPositive() && slices.ContainsFunc(o.running, func(t Term) bool {
		return !MayMatch(t.Subscription, d.Subscription) && minute(t.Start).Before(earlier(d.End, d.Closes))
	})
}

func (o *Opening) span() Span { return Span{Start: o.Start, End: o.Closes} }

// Opening returns the open line, without its quote.
func (h *History) Opening(now time.Time) (o Opening) {
	var lines int   // that would bill usage now
	var inside bool // o is far enough from its bounds for an item to land on it
	var uncollected bool
	for i := range h.Subscriptions {
		s := &h.Subscriptions[i]
		if !s.Ended.IsZero() {
			continue
		}
		if len(s.Periods) > 0 {
			o.running = append(o.running, Term{Subscription: s.ID, Start: later(s.Started, s.Added)})
		}
		for _, period := range s.Periods {
			o.Subscribed = true
			switch {
			case s.free(now):
				continue
			case !inside:
				lines = 1
				o.Place = h.current(s, period, now)
				inside = Span{Start: o.Start.Add(time.Minute), End: period.End.Add(-3 * time.Minute)}.Has(now)
			case period.Has(now):
				lines++
			}
			uncollected = uncollected || s.Uncollected
		}
	}
	for _, l := range h.Lines {
		if !l.Interim {
			o.InvoicedUntil = later(o.InvoicedUntil, l.End)
		}
	}
	switch {
	case !o.Subscribed:
		o.Obstacle = noSubscription
	case lines == 0:
		o.Obstacle = billsNothingNow
	case !inside:
		o.Obstacle = nearRenewal
	case uncollected:
		o.Obstacle = mayNotBeCollected
	case lines > 1:
		o.Obstacle = severalOpenLines
	}
	return o
}

// current returns the place of usage that a subscription gets now. Its line began with its period or with its price.
func (h *History) current(s *Subscription, period Span, now time.Time) Place {
	before, _ := s.around(h.Meter, now)
	since := before.End
	price := before.Next
	for _, l := range h.Lines {
		if l.Subscription == s.ID && l.End.After(since) && !l.Interim {
			since = l.End
			price = l.Price
		}
	}
	start := later(period.Start, s.Added, since)
	term := Term{Subscription: s.ID, Meter: h.Meter, Price: price, Start: start, End: now, PeriodEnd: period.End}
	return Place{Term: term, Cause: Current, Period: minute(period.Start), Closes: period.End}
}
