package ledger

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/machine"
)

// Changes calls do for each selected item of one part. Cancellations come last, with the usage that they take back. One
// whose usage no database has is left out: nobody knows what it changes.
func (l Ledger) Changes(ctx context.Context, of Part, s Selection, do func(*Entry)) error {
	var kept []*Entry
	err := of.Each(ctx, s, func(e *Entry) {
		if e.Kind == Cancellation {
			kept = append(kept, e)
		} else {
			do(e)
		}
	})
	if err != nil || kept == nil {
		return err
	}
	targets := map[[32]byte]*Entry{}
	for _, p := range append(Ledger{of}, l...) { // most are in the same database
		var missing [][]byte
		for _, c := range kept {
			if t := targets[*c.Cancels]; t == nil || t.State == machine.Rejected { // its twin may have arrived
				missing = append(missing, c.Cancels[:])
			}
		}
		if missing == nil {
			break
		}
		err := p.Each(ctx, byIdentity(missing), func(e *Entry) {
			if e.Kind == Used {
				targets[e.Identity] = e
			}
		})
		if err != nil {
			return fanout.Wrap(p.Label, err)
		}
	}
	if err := l.findCancels(ctx, targets); err != nil {
		return err
	}
	for _, c := range kept {
		if t := targets[*c.Cancels]; t != nil {
			c.Usage = t.Usage
			c.Cancels = &t.Identity
			c.Void = t.State == machine.Rejected || c.Arrived() && t.Cancel != nil && t.Cancel.Identity != c.Identity
			do(c)
		}
	}
	return nil
}

// findCancels gives each entry the cancellation that has arrived first. A provider also accepts later ones.
func (l Ledger) findCancels(ctx context.Context, targets map[[32]byte]*Entry) error {
	if len(targets) == 0 {
		return nil
	}
	var identifiers []string
	var times []time.Time
	for _, t := range targets {
		identifiers = append(identifiers, t.Identifier())
		times = append(times, t.At)
	}
	// Those of one batch are accepted at the same time, and every read must choose the same.
	s := cancellations.Since(Earlier(times...)).with(`AND o.payload ->> 'cancel' = ANY (@identifiers)`, "identifiers", identifiers)
	s.order = byIdentitySQL
	for _, p := range l {
		err := p.Each(ctx, s, func(c *Entry) {
			if c.Kind != Cancellation || !c.Arrived() {
				return
			}
			if t := targets[*c.Cancels]; t != nil && (t.Cancel == nil || c.prevails(t.Cancel)) {
				t.Cancel = c
			}
		})
		if err != nil {
			return fanout.Wrap(p.Label, err)
		}
	}
	return nil
}
