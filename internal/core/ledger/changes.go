package ledger

import (
	"context"

	"github.com/weir-relay/weir/machine"
)

// Changes calls do for each selected item of one part. Cancellations come last, with the usage that they take back. One
// whose usage no database has is left out: nobody knows what it changes.
func (l Ledger) Changes(ctx context.Context, of Part, s Selection, do func(*Entry)) error {
	var cancellations []*Entry
	err := of.Each(ctx, s, func(e *Entry) {
		if e.Kind == Cancellation {
			cancellations = append(cancellations, e)
		} else {
			do(e)
		}
	})
	if err != nil {
		return err
	}
	targets := map[[32]byte]*Entry{}
	for _, p := range append(Ledger{of}, l...) { // most are in the same database
		var missing [][]byte
		for _, c := range cancellations {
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
			return p.wrap(err)
		}
	}
	for _, c := range cancellations {
		if t := targets[*c.Cancels]; t != nil {
			c.Usage = t.Usage
			c.Cancels = &t.Identity
			c.Void = t.State == machine.Rejected
			do(c)
		}
	}
	return nil
}
