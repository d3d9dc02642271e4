package feeds

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Subscription says which usage a customer can expect on invoices.
type Subscription struct {
	ID             string `json:",omitempty"` // as in Line.Subscription; "" if it is unknown
	Customer       string
	Aliases        []string  `json:"-"`         // as in Line
	Started, Ended time.Time `json:",omitzero"` // Ended is zero while it goes on
	Trial, Pause   Span      `json:",omitzero"` // usage is free; zero for none
	// KeepsRemoved means that the next invoice also bills items that were removed in the current period.
	KeepsRemoved bool
	Items        []SubscriptionItem
	// Uncollected means that its coming invoice may be voided or stay a draft.
	Uncollected bool `json:",omitempty"`
	// CollectionPaused means that this is so on purpose.
	CollectionPaused bool `json:",omitempty"`
	// Plan is as in freeusage.Kind. It is nil if the provider has no plans.
	Plan []string `json:",omitempty"`
}

// SubscriptionItem is a price of a subscription.
type SubscriptionItem struct {
	MeterID string // "" if it isn't metered
	Period  Span   // the current one
	// Added is when the item was added, perhaps with another price; zero if the provider doesn't tell.
	Added time.Time `json:",omitzero"`
	// ID and Price are as Line.Item and Line.Price, or "" if the provider doesn't tell.
	ID, Price string `json:",omitempty"`
	Free      bool   `json:",omitempty"` // the price is 0
}

// Lasts reports whether the subscription has begun by a time, and hasn't ended.
func (s *Subscription) Lasts(at time.Time) bool {
	return !at.Before(s.Started) && (s.Ended.IsZero() || at.Before(s.Ended))
}

// Charges reports whether it lasts at a time, is in no trial or pause, and its invoices are collected.
func (s *Subscription) Charges(at time.Time) bool { return new(s.Of("", nil)).Charges(at) }

// Of returns what the subscription says about a meter.
func (s *Subscription) Of(meterID string, terms []settle.Term) settle.Subscription {
	out := settle.Subscription{
		ID: s.ID, Started: s.Started, Ended: s.Ended, Trial: settle.Span(s.Trial), Pause: settle.Span(s.Pause), Terms: terms,
		Flexible: s.KeepsRemoved, Uncollected: s.Uncollected, CollectionPaused: s.CollectionPaused,
		Eventless: !slices.ContainsFunc(s.Items, func(it SubscriptionItem) bool { return !it.Added.IsZero() }),
	}
	// Another meter's item may have a longer period, but a removed price is billed on the subscription's next invoice.
	var invoiced time.Time
	for _, it := range s.Items {
		if !out.Eventless && it.Period.Start.After(it.Added) { // adding an item makes no invoice
			invoiced = ledger.Later(invoiced, it.Period.Start)
		}
	}
	for _, it := range s.Items {
		renewed := ledger.Later(invoiced, it.Period.Start)
		if it.MeterID == meterID {
			renewed = it.Period.Start
			out.Periods = append(out.Periods, settle.Item{
				Span: settle.Span(it.Period), ID: it.ID, Price: it.Price, Added: it.Added, Free: it.Free,
			})
			out.Added = ledger.Earlier(cmp.Or(out.Added, it.Added), it.Added)
		}
		out.Renewed = ledger.Earlier(cmp.Or(out.Renewed, renewed), renewed)
		out.Length = max(out.Length, it.Period.End.Sub(it.Period.Start))
	}
	return out
}

// OfNamesakes is Of for the meter that has an event name now, and includes the prices of those that had it before.
func (s *Subscription) OfNamesakes(meters []provider.Namesake, terms []settle.Term) settle.Subscription {
	current := meters[len(meters)-1]
	one := *s
	one.Items = slices.Clone(s.Items)
	var joined []settle.Term
	stillPriced := false // an earlier meter
	for _, m := range meters {
		var own []settle.Term
		for _, t := range terms {
			if t.Meter == m.ID {
				t.Meter = current.ID
				t.OtherFormula = m.Formula != current.Formula
				own = append(own, t)
			}
		}
		joined = joinTerms(joined, own, stillPriced)
		for i, it := range s.Items {
			if it.MeterID == m.ID {
				one.Items[i].MeterID = current.ID
				stillPriced = true
			}
		}
	}
	for _, t := range terms {
		if t.Meter == "" {
			joined = append(joined, t)
		}
	}
	slices.SortStableFunc(joined, func(a, b settle.Term) int { return a.End.Compare(b.End) })
	return one.Of(current.ID, joined)
}

// joinTerms continues the terms of an earlier meter with those of the next. If the next one got its first price while
// the earlier one had one, that was a change of price.
func joinTerms(earlier, next []settle.Term, stillPriced bool) []settle.Term {
	if len(next) == 0 {
		return earlier
	}
	added := next[0]
	over := slices.DeleteFunc(slices.Clone(earlier), func(t settle.Term) bool { return !t.End.Before(added.End) })
	switch {
	case added.Kind != settle.UnpricedTerm:
	case len(over) < len(earlier) && earlier[len(over)].Price != "":
		replaced := earlier[len(over)]
		replaced.End = added.End
		replaced.Next = added.Next
		return slices.Concat(over, []settle.Term{replaced}, next[1:])
	case stillPriced:
		return slices.Concat(over, next[1:])
	}
	return slices.Concat(over, next)
}
