package reconcile

import (
	"context"
	"time"

	"github.com/weir-relay/weir/machine"
)

// Source is an exporter whose provider's sums can be read. A relay uses them to clear old items.
type Source interface {
	// Sums returns the provider's records of usage.
	Sums() Records
}

// Cleared is the result of Clear.
type Cleared struct {
	Cleared   int // items that are due now
	Uncertain int // items that wait for a person now
	// Again is when to call Clear again, since old items remain. It is zero if none does.
	Again time.Duration
}

// Clear asks the provider about the old items of the lane in Config.DB (see machine.Age). Those that its sums lack become due. Those
// that the sums contain or can't decide become uncertain. Those for which the allowance is too small wait for it. If the
// provider doesn't respond, the items stay pending, and Clear returns the error beside its result.
//
// One call makes requests for a few seconds. It must not be called concurrently. store is bound to the current history.
//
// ORDER: the time is read, then the provider is asked, then weir's own rows are read.
func (r *Reconciler) Clear(ctx context.Context, store *machine.Store, age machine.Age) (Cleared, error) {
	done, err := r.oldItems.Clear(ctx, store, age)
	return Cleared(done), err
}

// ClearShared is Clear for the hours in which a customer's meter also has younger items that are unsent. Call it before those
// are sent: until the provider has surely processed them, its sum can't tell them from the old ones.
func (r *Reconciler) ClearShared(ctx context.Context, store *machine.Store, age machine.Age) (Cleared, error) {
	done, err := r.oldItems.ClearShared(ctx, store, age)
	return Cleared(done), err
}
