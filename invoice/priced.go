package invoice

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
)

// pricing is how sure it is that usage without a line had a price at its time. Only such usage is owed. So usage is carried
// only if the provider shows a price, and excused only if it shows that there had been none yet. A person decides the rest.
type pricing int

// The pricings, from the surest to the least sure. They are stored as numbers.
const (
	priceShown    pricing = iota // by the provider's events
	priceLikely                  // the item was there, and no invoice could have shown its meter
	priceUnproven                // the provider should show the price, and doesn't
	priceRemoved                 // the subscription had lost its price for the meter
	priceAbsent                  // it got its first one later, or never
)

const (
	unshownPrice = "the provider doesn't show that the subscription had a price for this meter at the time of the usage"
	byHand       = ": if the customer owes it, bill it by hand; then write it off"
)

// unowed says why usage isn't carried.
var unowed = map[pricing]string{
	priceUnproven: unshownPrice + " (at Stripe, a relay must read its events within 30 days, with the permission event_read)" + byHand,
	priceRemoved:  "the subscription no longer had a price for this meter at the time of the usage: write it off",
}

// unlinedUsage is usage that no line covers.
type unlinedUsage struct {
	*ledger.Entry
	meter    reconcile.Meter
	place    place
	after    time.Time // the end of the latest line before it
	pricing  pricing
	debt     debt // if its place is lost
	optedIn  bool // its meter has a standing policy, or the application says whether its tenant pays
	vouched  bool
	itemized bool // see facts.Itemized
}

// pricing returns the surest pricing that one of the customer's subscriptions gives. Invoices are known from a time on.
func (a account) pricing(u *unlinedUsage, known time.Time) pricing {
	surest := priceAbsent
	for i := range a.subscriptions {
		s := &a.subscriptions[i]
		if s.lasts(u.At) {
			surest = min(surest, a.pricingBy(s, u, known))
		}
	}
	return surest
}

func (a account) pricingBy(s *Subscription, u *unlinedUsage, known time.Time) pricing {
	invoiced := a.pricingByInvoices(s, u, known)
	if !s.dated() {
		return invoiced
	}
	state := a.prices.at(s, u.meter.ID, u.At)
	switch {
	case invoiced == priceAbsent && !state.once, state.known && !state.priced && u.optedIn:
		return priceAbsent
	case !state.known, !state.priced && !state.once:
		return priceUnproven
	case !state.priced:
		return priceRemoved
	case s.KeepsRemoved && a.hasBareItem(s, u.At):
		u.itemized = true
		return priceUnproven
	case s.KeepsRemoved && !u.optedIn: // the price may have been removed without proration to waive the usage
		return min(invoiced, priceUnproven)
	}
	return priceShown
}

// hasBareItem reports whether an invoice item that names no meter may have billed a subscription's usage of some time.
func (a account) hasBareItem(s *Subscription, at time.Time) bool {
	return slices.ContainsFunc(a.lines, func(r *Result) bool { return r.Bare && s.has(&r.Line) && r.Fixed.After(at) })
}

// placeInItem decides about usage that a Bare line may have billed, if that line is from the minute in which the meter
// got a new price. It has the usage that was accepted by then. The rest is missing, but nothing proves that.
func (a account) placeInItem(u *unlinedUsage) {
	var changed time.Time
	for _, r := range a.lines {
		repriced := func(next *Result) bool {
			return next.Meter == u.Meter && next.Subscription == r.Subscription && next.Start.Equal(r.End)
		}
		if r.Bare && r.End.After(u.At) && !r.InvoiceStart.After(u.At) && slices.ContainsFunc(a.lines, repriced) {
			changed = ledger.Earlier(cmp.Or(changed, r.End), r.End)
		}
	}
	u.itemized = changed.IsZero()
	if u.Arrived() && u.Accepted.Before(changed) {
		u.place = inItem
	}
}

// pricingByInvoices assumes that a price stays throughout the period that an invoice with its line opens.
func (a account) pricingByInvoices(s *Subscription, u *unlinedUsage, known time.Time) pricing {
	period := s.longestPeriod()
	added, priced := s.added(u.meter.ID)
	earlier := false   // a line of the meter begins before the usage
	var next time.Time // when the first invoice's period with a later line begins
	for _, r := range a.lines {
		switch {
		case r.Meter != u.Meter && r.Meter != "" || !s.has(&r.Line) || r.Bare:
		case !r.Start.After(u.At):
			if s.dated() && u.At.Before(r.showsPriceUntil(period)) {
				return priceShown
			}
			earlier = true
		case next.IsZero() || r.Start.Before(next):
			next = r.Start
		}
	}
	there := priced && !added.After(u.At)
	seen := !s.Started.Before(known) || u.At.Sub(known) >= period // the invoice that opened its period
	switch {
	case !priced && !earlier && next.IsZero():
		return priceAbsent
	case !s.dated(): // Such a provider may leave out a line that had no usage in time. A removed price looks the same.
		if !earlier && u.Accepted.After(cmp.Or(next, u.At.Add(period))) {
			return priceLikely
		}
	case !there && !earlier && seen:
		return priceAbsent
	case !there:
	case !seen, !s.Ended.IsZero(), u.At.Sub(s.Trial.End) < period:
		return priceLikely
	case added.Sub(s.Started) > time.Minute && u.At.Sub(added) < period:
		return priceLikely
	}
	return priceUnproven
}

// showsPriceUntil returns the end of the period that the line's invoice opens, with some room for longer months.
func (r *Result) showsPriceUntil(period time.Duration) time.Time {
	if r.End.After(r.Fixed.Add(time.Minute)) { // it announces the period ahead
		return r.End
	}
	period = max(period, r.End.Sub(cmp.Or(r.InvoiceStart, r.Start)))
	return r.End.Add(period + period/8)
}

// has reports whether a line may be the subscription's.
func (s *Subscription) has(l *Line) bool {
	return s.ID == "" || l.Subscription == "" || l.Subscription == s.ID
}

func (s *Subscription) longestPeriod() (longest time.Duration) {
	for _, it := range s.Items {
		longest = max(longest, it.Period.End.Sub(it.Period.Start))
	}
	return longest
}

// added returns when the oldest item with a price for the meter was added, and whether there is one.
func (s *Subscription) added(meterID string) (first time.Time, priced bool) {
	for _, it := range s.Items {
		if it.MeterID == meterID && (!priced || it.Added.Before(first)) {
			first = it.Added
			priced = true
		}
	}
	return first, priced
}

// pricedLater reports whether a line lacks timely usage, and shows a period that began before its item was added.
func (s *Stored) pricedLater(subscriptions []Subscription) bool {
	if !s.lacksTimely() {
		return false
	}
	line := Line(s.facts.Line)
	return slices.ContainsFunc(subscriptions, func(sub Subscription) bool {
		added, _ := sub.added(line.MeterID)
		return sub.has(&line) && Span{s.Start.Add(time.Minute), s.End}.has(added)
	})
}

// lacksTimely reports whether the line lacks usage that the provider had accepted in time.
func (r *Result) lacksTimely() bool { return r.hasCause(LessAtProvider) }

// notePricing keeps a line's usage from being carried if the line shows some time in which its meter had no price.
// Where events are missing, timely usage may lack for that reason.
func (r *Result) notePricing(h *priceHistory) {
	for _, c := range h.of(r.Subscription, r.MeterID) {
		if c.Priced && (Span{r.Start.Add(time.Minute), r.End}).has(c.At) {
			r.facts.Pricing = priceUnproven
		}
	}
	known := h.knows(r.Subscription, r.Start) && h.knows(r.Subscription, r.End.Add(-lag))
	for _, c := range r.Causes {
		if c.Code == LessAtProvider && !known {
			r.facts.Unowed = c.Quantity.Neg()
		}
	}
}
