package relay

import (
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Hooks tell a program about each item, for its own logs, metrics and traces. Each may be nil. If all are, the relay
// doesn't track attempts for them.
//
// After OnClaimed comes either OnSettled or OnUnsettled, once, unless the process dies or the exporter never returns.
// So don't use hooks for work that must happen: do that in an exporter. The relay calls hooks from several goroutines,
// and the lane waits until they return.
type Hooks struct {
	// OnClaimed is called after an item's claim has committed, and before the item is sent. Don't change the payload.
	OnClaimed func(machine.Item)
	// OnSettled is called after an item's outcome has committed.
	OnSettled func(Attempt)
	// OnUnsettled is called if the relay gives up an outcome: somebody else has claimed or settled the item meanwhile,
	// or the database hasn't confirmed the write.
	OnUnsettled func(Attempt)
}

// Attempt is what became of one claim of an item.
type Attempt struct {
	// Item is the item as it was claimed, without its payload.
	Item machine.Item
	// Outcome is the exporter's, or the relay's own if it didn't send the item.
	Outcome exporter.Outcome
	// State is the item's state after the outcome was saved. For example, a retry leads to uncertain if no further
	// attempt is allowed. State is "" in OnUnsettled.
	State machine.State
	// Claim, Call and Settle are the times of the three steps, which the items of a batch share. Call is zero if the
	// exporter wasn't called.
	Claim, Call, Settle Interval
}

// hookCaller follows a lane's items from the claim to the settle, and calls the hooks.
type hookCaller struct {
	hooks   Hooks
	written map[int64]machine.State // states saved by the current settle; used only by the settler's goroutine

	mu   sync.Mutex
	open map[claimKey]steps
}

// claimKey identifies a claim. It includes the database's history, since a token may be issued again after a failover
// or a restore.
type claimKey struct {
	machine.Ref
	history string
}

func keyOfClaim(it *machine.Item) claimKey { return claimKey{it.Ref(), it.History} }

// steps are the times of an attempt that isn't settled yet.
type steps struct{ claim, call Interval }

// newHookCaller returns nil if there are no hooks.
func newHookCaller(h Hooks) *hookCaller {
	if h.OnClaimed == nil && h.OnSettled == nil && h.OnUnsettled == nil {
		return nil
	}
	return &hookCaller{hooks: h, written: map[int64]machine.State{}, open: map[claimKey]steps{}}
}

func (o *hookCaller) on(e event) {
	switch e := e.(type) {
	case claimEnded:
		o.mu.Lock()
		for i := range e.items {
			o.open[keyOfClaim(&e.items[i])] = steps{claim: e.during}
		}
		o.mu.Unlock()
		if o.hooks.OnClaimed != nil {
			for _, it := range e.items {
				o.hooks.OnClaimed(it)
			}
		}
	case callEnded:
		o.mu.Lock()
		for i := range e.items {
			key := keyOfClaim(&e.items[i])
			o.open[key] = steps{o.open[key].claim, e.during}
		}
		o.mu.Unlock()
	case itemsSettled:
		for _, id := range e.ids {
			o.written[id] = e.state
		}
	case settleEnded:
		o.ended(o.take(e.batch, e.waiting, Interval{e.began, time.Now()}))
	}
}

// ended calls OnSettled or OnUnsettled for each attempt.
func (o *hookCaller) ended(attempts []Attempt) {
	// A batch may have several claims of one item. Only the latest has the current fencing token, so only its outcome
	// can have been saved.
	latest := make(map[int64]*Attempt, len(attempts))
	for i := range attempts {
		a := &attempts[i]
		if known := latest[a.Item.ID]; known == nil || a.Claim.Began.After(known.Claim.Began) {
			latest[a.Item.ID] = a
		}
	}
	for id, a := range latest {
		a.State = o.written[id]
	}
	clear(o.written)
	for _, a := range attempts {
		hook := o.hooks.OnSettled
		if a.State == "" {
			hook = o.hooks.OnUnsettled
		}
		if hook != nil {
			hook(a)
		}
	}
}

// take removes and returns the attempts of a batch that aren't in waiting.
func (o *hookCaller) take(batch, waiting []settlement, settle Interval) []Attempt {
	waits := make(map[claimKey]bool, len(waiting))
	for i := range waiting {
		waits[keyOfClaim(&waiting[i].item)] = true
	}
	attempts := make([]Attempt, 0, len(batch))
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range batch {
		key := keyOfClaim(&s.item)
		if times, open := o.open[key]; open && (!waits[key] || o.written[key.ID] != "") {
			delete(o.open, key)
			attempts = append(attempts, Attempt{Item: s.item, Outcome: s.outcome, Claim: times.claim, Call: times.call, Settle: settle})
		}
	}
	return attempts
}
