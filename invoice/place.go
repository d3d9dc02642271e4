package invoice

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
)

// place says where usage stands among a customer's invoices.
type place string

const (
	billed       place = "billed"    // a line covers it, or will
	tooEarly     place = "too_early" // a last invoice may still come
	lost         place = "no_line"
	inTrial      place = "trial"
	inPause      place = "pause"
	inDraft      place = "draft"
	inItem       place = "item"
	unpriced     place = "unpriced"
	unsubscribed place = "unsubscribed"
)

// onPurpose has the places that need no person, in words.
var onPurpose = map[place]string{
	inTrial:      "it is from a trial, and free on purpose",
	inPause:      "it is from a pause, and free on purpose",
	inItem:       "an invoice item from the change of its price bills it, without showing a quantity",
	unpriced:     "the customer had no price for this meter at that time",
	unsubscribed: "the customer had no subscription at that time",
}

// faults has the cause for each place at which a payer's usage must not be.
var faults = map[place]Code{lost: NoLine, inDraft: onDraft, unpriced: noPrice, unsubscribed: noSubscription}

const (
	draftLag  = 2 * time.Hour      // how long after a period its draft may be created
	longDraft = 4 * 24 * time.Hour // a draft that finalizes by itself is younger
)

// account is what is known of a customer.
type account struct {
	lines, gaps   []*Result
	subscriptions []Subscription
	drafts        []Draft
	prices        *priceHistory // nil without subscriptions
}

func newAccounts(stored []Result, subscriptions []Subscription, drafts map[string]Draft, prices *priceHistory) map[string]account {
	accounts := map[string]account{}
	for i := range stored {
		r := &stored[i]
		a := accounts[r.Customer]
		if r.Invoice == "" {
			a.gaps = append(a.gaps, r)
		} else {
			a.lines = append(a.lines, r)
		}
		accounts[r.Customer] = a
	}
	for _, s := range subscriptions {
		a := accounts[s.Customer]
		a.subscriptions = append(a.subscriptions, s)
		a.prices = prices
		accounts[s.Customer] = a
	}
	for id, d := range drafts {
		a := accounts[d.Customer]
		if slices.ContainsFunc(a.lines, func(r *Result) bool { return r.Invoice == id }) { // finalized since
			continue
		}
		a.drafts = append(a.drafts, d)
		accounts[d.Customer] = a
	}
	return accounts
}

// directory returns the customer that each alias means, and the aliases of each customer, in order. It prefers what the
// subscriptions say, since an alias may have moved.
func directory(stored []Result, subscriptions []Subscription) (map[string]string, map[string][]string) {
	d := map[string]string{}
	for i := range stored {
		for _, alias := range stored[i].Aliases {
			d[alias] = stored[i].Customer
		}
	}
	for _, s := range subscriptions {
		for _, alias := range s.Aliases {
			d[alias] = s.Customer
		}
	}
	all := map[string][]string{}
	for alias, customer := range sorted.Map(d) {
		all[customer] = append(all[customer], alias)
	}
	return d, all
}

// covers returns the time whose usage a line accounts for. One that was fixed before its period ended has none, and
// neither has one that was replaced.
func (r *Result) covers() Span {
	switch {
	case r.End.After(r.Fixed.Add(time.Minute)), r.ReplacedBy != "":
		return Span{}
	case r.hasCause(AtEnd):
		return Span{r.Start, r.End.Add(time.Minute)}
	}
	return Span{r.Start, r.End}
}

// misses reports whether the price's removal keeps usage off the invoices of the periods that end and begin at a bound.
func (p priceState) misses(s *Subscription, at, bound, now time.Time) bool {
	switch {
	case !p.known || !p.once:
		return false
	case s.KeepsRemoved: // the removed price's line comes first: a gap is named after the line before it
		return !p.priced && p.since.Before(bound) && now.Sub(bound) >= draftLag
	case !p.priced:
		return true
	}
	return !p.until.IsZero() && (p.until.Before(bound) || !at.Before(bound))
}

// invoicedUntil returns when the latest period ended whose invoice could bill a meter through an item. Another meter's
// item may have a longer period, but a removed price is billed on the subscription's next invoice.
func (s *Subscription) invoicedUntil(it SubscriptionItem, meterID string) time.Time {
	if !s.Ended.IsZero() {
		return s.Ended
	}
	bound := it.Period.Start
	if it.MeterID != meterID && s.dated() {
		for _, other := range s.Items {
			if other.Period.Start.After(other.Added) { // adding an item makes no invoice
				bound = ledger.Later(bound, other.Period.Start)
			}
		}
	}
	return bound
}

// endedBefore returns the latest minute in which a subscription ended up to a time, or the zero time.
func (a account) endedBefore(at time.Time) (latest time.Time) {
	for _, s := range a.subscriptions {
		if !s.Ended.After(at) && !s.lasts(at) {
			latest = ledger.Later(latest, s.Ended.Truncate(time.Minute))
		}
	}
	return latest
}

// foundLost reports whether an earlier survey has found that usage of this time has no line. A later period's invoice
// won't have it either. To wait for that one would shrink the gap for a while, and undo what was decided about it.
func (a account) foundLost(u *ledger.Entry) bool {
	return slices.ContainsFunc(a.gaps, func(r *Result) bool {
		return r.Meter == u.Meter && r.hasCause(NoLine) && Span{Start: r.Start, End: r.End}.has(u.At)
	})
}

// place returns the place of usage, and the end of the latest line before it.
func (a account) place(u *ledger.Entry, meterID string, now time.Time) (p place, after time.Time) {
	priced, last := false, time.Time{} // last is the end of the meter's latest line
	for _, r := range a.lines {
		if r.Meter != u.Meter && r.Meter != "" { // a meter that was replaced has no name
			continue
		}
		if r.Bare || r.Interim && u.Accepted.After(r.Fixed) {
			continue
		}
		span := r.covers()
		// An invoice bills only its period's latest level.
		replaced := r.facts.Formula == reconcile.Last && !r.Quantity.IsZero() && !r.InvoiceStart.IsZero() && Span{r.InvoiceStart, r.Start}.has(u.At)
		// A line may show a level from the minute in which it ends.
		shown := r.facts.Formula == reconcile.Last && r.Status == Equal && r.Quantity.Equal(u.Value) &&
			u.At.Truncate(time.Minute).Equal(span.End)
		if span.has(u.At) || replaced || shown {
			return billed, after
		}
		if priced = true; !span.End.After(u.At) && span.End.After(after) {
			after = span.End
		}
		last = ledger.Later(last, span.End)
	}
	p = unsubscribed
	var waits, goesOn, paused bool
	for _, s := range a.subscriptions {
		live := s.Ended.IsZero()
		if !s.lasts(u.At) {
			continue
		}
		if (s.Pause.has(u.At) || a.prices.paused(&s, u.At)) && s.prices(meterID) {
			return inPause, after
		}
		paused = paused || live && s.CollectionPaused
		price := a.prices.at(&s, meterID, u.At)
		for _, it := range s.Items {
			bound := s.invoicedUntil(it, meterID).Truncate(time.Minute)
			if price.misses(&s, u.At, bound, now) {
				continue
			}
			goesOn = goesOn || live && it.MeterID == meterID
			if live && !u.At.Before(bound) && (it.MeterID == meterID || s.KeepsRemoved) {
				return billed, after
			}
			waits = waits || now.Sub(bound) < draftLag && last.Before(bound) && (!live || u.At.Before(bound))
		}
		switch {
		case s.Trial.has(u.At) && (price.once || s.prices(meterID)):
			p = inTrial
		case p == inTrial:
		case priced || price.once || s.prices(meterID):
			p = lost
		case p == unsubscribed:
			p = unpriced
		}
	}
	waits = waits && !a.foundLost(u)
	for _, d := range a.drafts {
		switch age := now.Sub(d.Created); {
		case p != lost || !(Span{Start: d.Start, End: d.Created}).has(u.At):
		case paused && age > longDraft:
			return inPause, after
		case age > longDraft, d.Stalled && !goesOn && !paused && age > draftLag:
			return inDraft, after
		default:
			waits = true
		}
	}
	switch {
	case waits && goesOn: // its line will tell if usage lies before it
		return billed, after
	case waits && p == lost:
		return tooEarly, after
	}
	return p, after
}
