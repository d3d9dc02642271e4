package periods

import (
	"slices"
	"sync/atomic"
	"time"
)

// Stripe bills an event at each price that the customer has on its meter. So once a second one joins, relays keep that
// usage back. Ending the newer one without an invoice leaves a right bill, also for what was sent before a round could know.
//
// Metronome's usage isn't held: it also bills on a contract that has ended since, and a round may learn that days later.

// draftTakes is how long the invoice of a period that has ended usually still takes usage.
const draftTakes = 2 * time.Hour

// withDrafts returns the overlaps of this round, and the earlier ones whose held usage would still get onto two drafts.
func (r *round) withDrafts(found []Overlap) []Overlap {
	places := map[string]int{}
	for i, o := range found {
		places[o.Customer] = i
	}
	for _, before := range r.state.Overlaps {
		if !before.Over && !before.Ends.After(r.now) {
			before.Renewed = before.Ends
		}
		if i, lasts := places[before.Customer]; lasts {
			found[i].Renewed = before.Renewed
		} else if before.Holds && r.now.Sub(before.Renewed) < draftTakes {
			before.Over = true
			found = append(found, before)
		}
	}
	return found
}

// Hold keeps back a customer's usage of a meter, from a time on.
type Hold struct {
	Customer string    `json:"customer"`
	Event    string    `json:"event"`
	Since    time.Time `json:"since"`
}

// Holds returns those of the lane.
func (s *State) Holds() []Hold {
	all := slices.Clone(s.Held)
	for _, o := range s.Overlaps {
		if !o.Holds {
			continue
		}
		for _, d := range o.Doubled {
			all = append(all, Hold{Customer: o.Customer, Event: d.Event, Since: d.Since})
		}
	}
	return all
}

// Holds is a relay's copy of the holds of all lanes, so that sending needs no statement. It is safe for concurrent use.
type Holds struct {
	since atomic.Pointer[map[[3]string]time.Time] // by lane, customer and event
}

// Set replaces them.
func (h *Holds) Set(states []State) {
	since := map[[3]string]time.Time{}
	for _, s := range states {
		for _, hold := range s.Holds() {
			since[[3]string{s.Lane, hold.Customer, hold.Event}] = hold.Since
		}
	}
	h.since.Store(&since)
}

// Of returns a test of whether a lane holds the usage of a time.
func (h *Holds) Of(lane string) func(customer, event string, at time.Time) bool {
	return func(customer, event string, at time.Time) bool {
		all := h.since.Load()
		if all == nil {
			return false
		}
		since, held := (*all)[[3]string{lane, customer, event}]
		return held && !at.Before(since.Truncate(time.Minute)) // the provider cuts usage by the minute
	}
}

// Unresolved reports whether the state has a problem that only a later round can end.
func (s *State) Unresolved() bool {
	return s.Error != "" || len(s.Replaced) > 0 || len(s.Holds()) > 0
}
