package periods

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// A provider bills an event at each price that the customer has on its meter. So once a second one joins, relays keep that
// usage back. Ending the newer one without an invoice, or archiving its contract, leaves a right bill, also for what was
// sent before a round could know.

// draftTakes is how long the invoice of a period that has ended usually still takes usage.
func (r *round) draftTakes() time.Duration {
	return cmp.Or(r.InvoiceGrace, provider.Default.InvoiceGrace) + time.Hour
}

// withDrafts returns the overlaps of this round, and the earlier ones whose held usage would still get onto two drafts.
func (r *round) withDrafts(ctx context.Context, found []Overlap) (_ []Overlap, err error) {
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
			continue
		}
		if before.Contracts {
			if before.Renewed, err = r.sharedUntil(ctx, before); err != nil {
				return r.state.Overlaps, err
			}
		}
		if before.Holds && r.now.Sub(before.Renewed) < r.draftTakes() {
			before.Over = true
			found = append(found, before)
		}
	}
	return found, nil
}

// sharedUntilSQL takes a lane, a customer, event types, and the latest end that counts.
const sharedUntilSQL = `
WITH spans AS MATERIALIZED (
    SELECT item, meter, begins, ends
      FROM (SELECT * FROM weir.periods WHERE customer = $2 OFFSET 0) p
     WHERE exporter = $1 AND meter = ANY ($3) AND fate = '` + invoiced + `'
)
SELECT coalesce(max(least(a.ends, b.ends)), 'epoch')
  FROM spans a
  JOIN spans b ON b.meter = a.meter AND b.item <> a.item AND b.begins < a.ends AND a.begins < b.ends
 WHERE least(a.ends, b.ends) <= $4`

// sharedUntil returns the latest end of a time in which two of an overlap's contracts have both billed. A contract that
// was ended keeps its draft, which takes the usage of that time. One that was archived has no spans left.
func (r *round) sharedUntil(ctx context.Context, o Overlap) (time.Time, error) {
	var events []string
	for _, d := range o.Doubled {
		events = append(events, d.Event)
	}
	return fetch.Value[time.Time](ctx, r.DB, "read when two contracts have overlapped", sharedUntilSQL,
		r.Lane, o.Customer, events, r.now.Add(handover))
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

// noteReleases records the customers whose hold has ended in this round. It must come before relays hear of that.
func (r *round) noteReleases(ctx context.Context, before []Hold) error {
	held := map[string]bool{}
	for _, hold := range r.state.Holds() {
		held[hold.Customer+"/"+hold.Event] = true
	}
	var customers []string
	for _, hold := range before {
		if !held[hold.Customer+"/"+hold.Event] {
			customers = append(customers, hold.Customer)
		}
	}
	if customers == nil {
		return nil
	}
	_, err := r.DB.Exec(ctx, `INSERT INTO weir.releases (whose) SELECT unnest($1::text[]) ON CONFLICT DO NOTHING`, customers)
	return fetch.Wrap("record that held usage is released", err)
}

// Holds is a relay's copy of the holds of all lanes, so that sending needs no statement. The items that they cover wait
// (see package onpurpose) until Release ends that. It is safe for concurrent use.
type Holds struct {
	since atomic.Pointer[map[[3]string]time.Time] // by lane, customer and event

	mu       sync.Mutex
	ended    time.Time // when a hold last left the copy
	released time.Time // when Release last began a search that succeeded
}

// Set replaces them.
func (h *Holds) Set(states []State) {
	since := map[[3]string]time.Time{}
	for _, s := range states {
		for _, hold := range s.Holds() {
			since[[3]string{s.Lane, hold.Customer, hold.Event}] = hold.Since
		}
	}
	before := h.since.Swap(&since)
	if before == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for key := range *before {
		if _, lasts := since[key]; !lasts {
			h.ended = time.Now()
		}
	}
}

const (
	// savingTakes is how long a relay may need to save that an item waits.
	savingTakes = 5 * time.Minute
	// releaseEvery is the pause between searches otherwise. They find what a relay has held just before it died.
	releaseEvery = time.Hour
)

// ReleaseDue reports whether Release would search. That reads all open items of a lane, so it is rare.
func (h *Holds) ReleaseDue() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.released) > releaseEvery || h.released.Before(h.ended.Add(savingTakes))
}

// unheldSQL returns the doubled items of the lane $1 whose hold isn't among the keys $2.
const unheldSQL = `
SELECT d.id
  FROM weir.deliveries d
 WHERE d.open AND d.exporter BETWEEN $1::text AND $1::text AND ` + onpurpose.DoubledSQL + `
   AND ($2::text::jsonb ? d.wait_key) IS NOT TRUE
 ORDER BY d.exporter, d.id`

var releaser = machine.Operator{Actor: "weir", Reason: "two subscriptions may no longer bill it"}

// releasedAtOnce is how many items one transaction makes due.
const releasedAtOnce = 1000

// Release makes the doubled items of some lanes due whose hold has ended, if a search is due. Call it after Set.
func (h *Holds) Release(ctx context.Context, db machine.DB, lanes []string) error {
	if !h.ReleaseDue() {
		return nil
	}
	began := time.Now()
	for _, lane := range lanes {
		if err := h.releaseLane(ctx, db, lane); err != nil {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.released = began
	return nil
}

func (h *Holds) releaseLane(ctx context.Context, db machine.DB, lane string) error {
	keys := map[string]bool{} // Postgres searches an object's keys faster than an array
	for hold := range *h.since.Load() {
		if hold[0] == lane {
			keys[onpurpose.HoldKey(hold[1], hold[2])] = true
		}
	}
	held, _ := json.Marshal(keys) // names can't fail
	ids, err := fetch.Values[int64](ctx, db, "look for items whose hold has ended", unheldSQL, lane, string(held))
	if err != nil {
		return err
	}
	for portion := range slices.Chunk(ids, releasedAtOnce) {
		if _, err := machine.NewStore(db, machine.DefaultPolicy()).Hurry(ctx, portion, releaser); err != nil {
			return err
		}
	}
	return nil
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
