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

	// Others are the open lines that are meant to bill the same usage: see shared.go.
	Others []Opening
	// Apart is then a time whose usage only this line would still take, or zero.
	Apart time.Time
	// Running has the prices that go on, and collect anything.
	Running []Running
}

// Running is a price that goes on.
type Running struct {
	Item
	Subscription *Subscription
}

// Since returns the minute from which the price has had the meter's usage.
func (r Running) Since() time.Time { return minute(later(r.Subscription.Started, r.Added)) }

// Bills reports whether the price is meant to be paid for the usage of a time.
func (r Running) Bills(at time.Time) bool { return !at.Before(r.Since()) && !r.Subscription.free(at) }

func (r Running) collects() bool { return !r.Free && !r.Subscription.Uncollected }

func (o *Opening) span() Span { return Span{Start: o.Start, End: o.Closes} }

// Opening returns the open line, without its quote. A price that collects nothing is none if another does.
func (h *History) Opening(now time.Time) (o Opening) {
	var all []Running
	for i := range h.Subscriptions {
		if s := &h.Subscriptions[i]; s.Ended.IsZero() {
			for _, item := range s.Periods {
				all = append(all, Running{Item: item, Subscription: s})
			}
		}
	}
	billing := slices.DeleteFunc(slices.Clone(all), func(r Running) bool { return r.Subscription.free(now) })
	if slices.ContainsFunc(billing, Running.collects) {
		billing = slices.DeleteFunc(billing, func(r Running) bool { return !r.collects() })
	}
	open := slices.DeleteFunc(slices.Clone(billing), func(r Running) bool { return !r.Has(now) })
	switch {
	case len(all) == 0:
		o.Obstacle = noSubscription
	case len(billing) == 0:
		o.Obstacle = billsNothingNow
	case len(open) == 0:
		o.Place = h.current(billing[len(billing)-1], now)
		o.Obstacle = nearRenewal
	default:
		o = h.openLines(open, now)
	}
	o.Subscribed = len(all) > 0
	o.Running = slices.DeleteFunc(all, func(r Running) bool { return !r.collects() })
	for _, l := range h.Lines {
		if !l.Interim {
			o.InvoicedUntil = later(o.InvoicedUntil, l.End)
		}
	}
	for i := range o.Others {
		o.Others[i].InvoicedUntil = o.InvoicedUntil
	}
	return o
}

// openLines returns the first of the lines that take usage now. It has the others if all are meant to.
func (h *History) openLines(open []Running, now time.Time) Opening {
	lines := make([]Opening, len(open))
	var obstacle Obstacle
	for i, r := range open {
		lines[i] = Opening{Place: h.current(r, now), Subscribed: true}
		if inside := (Span{Start: lines[i].Start.Add(time.Minute), End: r.End.Add(-3 * time.Minute)}); !inside.Has(now) {
			obstacle = nearRenewal
		} else if r.Subscription.Uncollected {
			obstacle = worst(obstacle, mayNotBeCollected)
		}
	}
	if !h.allMeant(open) {
		lines[0].Obstacle = worst(obstacle, severalOpenLines)
		return lines[0]
	}
	for i := range lines {
		lines[i].Obstacle = obstacle
		lines[i].Apart = h.apart(&lines[i], slices.Delete(slices.Clone(open), i, i+1), now)
	}
	lines[0].Others = lines[1:]
	return lines[0]
}

// current returns the place of usage that a subscription gets now. Its line began with its period or with its price.
func (h *History) current(r Running, now time.Time) Place {
	s := r.Subscription
	period := r.Span
	before, _ := s.around(h.Meter, now)
	since := before.End
	price := before.Next
	for _, l := range h.Lines {
		if l.Subscription == s.ID && l.End.After(since) && !l.Interim {
			since = l.End
			price = l.Price
		}
	}
	if len(s.Periods) > 1 { // the lines and events don't tell which of them has which price
		price = r.Price
	}
	start := later(period.Start, s.Added, r.Added, since)
	term := Term{Subscription: s.ID, Item: r.ID, Meter: h.Meter, Price: price, Start: start, End: now, PeriodEnd: period.End}
	return Place{Term: term, Cause: Current, Period: minute(period.Start), Closes: period.End}
}
