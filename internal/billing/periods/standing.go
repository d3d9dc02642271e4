package periods

import (
	"context"
	"maps"
	"slices"
	"time"
)

// This file tells which of a customer's subscriptions collect anything. One that doesn't is no rival of the others.

// standingReader is a Provider whose subscriptions can run without collecting.
type standingReader interface {
	// Standing makes one request.
	Standing(ctx context.Context, subscription string) (Standing, error)
}

// Standing is what the provider has said about a subscription. The zero value collects all of its prices, and goes on.
type Standing struct {
	Idle    bool      `json:"idle,omitempty"`    // it is in a trial or paused, or its coming invoice is given up
	Free    []string  `json:"free,omitempty"`    // its prices of 0
	Unpaid  bool      `json:"unpaid,omitempty"`  // its invoices stay drafts, but it may come to collect again
	Overdue bool      `json:"overdue,omitempty"` // a payment has failed, and the provider still tries
	Ends    time.Time `json:"ends,omitzero"`     // when it is to be cancelled
	Asked   time.Time `json:"asked"`
}

// Standings has them by subscription.
type Standings map[string]Standing

// Spare names a subscription, and says why it is the one to go.
type Spare struct {
	Subscription string      `json:"subscription"`
	Why          SpareReason `json:"why"`
}

// SpareReason is stored in the State.
type SpareReason string

// The reasons.
const (
	Unpaid  SpareReason = "unpaid"
	Overdue SpareReason = "overdue"
	Ending  SpareReason = "ending"
	// RunsOut is an older one that ends in time for the provider to take the held usage. The newer one then bills that.
	RunsOut SpareReason = "runs_out"
)

// longestRunOut is a month. Providers take usage for a few days more.
const longestRunOut = 31 * 24 * time.Hour

// overlapOf returns the overlap among the items that collect, or else the one that an unpaid subscription may yet cause.
func (all Standings) overlapOf(items []runningItem, names map[string]Meter) (Overlap, bool) {
	priced := slices.DeleteFunc(slices.Clone(items), func(it runningItem) bool {
		return all[it.Subscription].Idle || slices.Contains(all[it.Subscription].Free, it.Price)
	})
	collecting := slices.DeleteFunc(slices.Clone(priced), func(it runningItem) bool { return all[it.Subscription].Unpaid })
	if o, found := overlapOf(collecting, names); found {
		o.Holds = !o.OnePlan
		o.Spare = all.spareOf(o)
		return o, true
	}
	o, found := overlapOf(priced, names)
	if !found || len(o.Subscriptions) < 2 {
		return Overlap{}, false
	}
	unpaid := slices.IndexFunc(o.Subscriptions, func(id string) bool { return all[id].Unpaid })
	o.Spare = Spare{Subscription: o.Subscriptions[max(unpaid, 0)], Why: Unpaid}
	return o, true
}

// spareOf returns the one of two subscriptions that ends or isn't paid, while the other is in order.
func (all Standings) spareOf(o Overlap) Spare {
	flawed := slices.DeleteFunc(slices.Clone(o.Subscriptions), func(id string) bool {
		return all[id].Ends.IsZero() && !all[id].Overdue
	})
	if len(o.Subscriptions) != 2 || len(flawed) != 1 {
		return Spare{}
	}
	id := flawed[0]
	ends := all[id].Ends
	notSucceeded := func(d Doubled) bool { return len(d.Newer) != 1 || d.Newer[0].Subscription == id }
	switch {
	case ends.IsZero():
		return Spare{Subscription: id, Why: Overdue}
	case ends.Sub(o.Since) > longestRunOut, slices.ContainsFunc(o.Doubled, notSucceeded):
		return Spare{Subscription: id, Why: Ending}
	default:
		return Spare{Subscription: id, Why: RunsOut}
	}
}

// askStandings asks about the items' subscriptions, once in each period and after each change.
func (r *round) askStandings(ctx context.Context, items []runningItem) error {
	provider, tells := r.Provider.(standingReader)
	if !tells {
		return nil
	}
	if r.state.Standings == nil {
		r.state.Standings = Standings{}
	}
	for _, it := range items {
		if !r.state.Standings[it.Subscription].Asked.Before(it.Begins) { // a trial ends with its period
			continue
		}
		if err := r.spend(ctx); err != nil {
			return err
		}
		standing, err := provider.Standing(ctx, it.Subscription)
		if err != nil {
			return err
		}
		standing.Asked = r.now
		r.state.Standings[it.Subscription] = standing
	}
	return nil
}

// forgetStandings removes those of the subscriptions that have changed, and with all of those that aren't doubled.
func (r *round) forgetStandings(doubled map[string][]runningItem, all bool) {
	running := map[string]bool{}
	for _, items := range doubled {
		for _, it := range items {
			running[it.Subscription] = true
		}
	}
	maps.DeleteFunc(r.state.Standings, func(id string, _ Standing) bool { return r.changes[id] != nil || all && !running[id] })
}
