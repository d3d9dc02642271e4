package relay

import (
	"cmp"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/machine"
)

// This file measures the time from an event's commit to its first send, for the metrics and the lane's activity.

// noteCommit sets an item's DueAt to the time of its commit, if the wake was for its insert. An item that was moved
// from an application's outbox table keeps the earlier time that it has already.
func noteCommit(it *machine.Item, w due.Wake) {
	if w.Inserted && it.DueAt.IsZero() {
		it.DueAt = w.Commit
	}
}

// waitedForClaim returns how long an item had waited when it was claimed, by the database's clock.
func waitedForClaim(it *machine.Item) time.Duration {
	return max(0, it.ClaimedAt.Sub(cmp.Or(it.DueAt, it.InsertedAt)))
}

// firstSend returns how long the call's item i waited before the call, and whether this call is the item's first send.
//
// A call that provably didn't reach the destination doesn't count as a send, so the item's wait continues. If a relay
// dies while it holds an item's first claim, the relay that takes the item over counts the first send.
func (c *callEnded) firstSend(i int) (waited time.Duration, first bool) {
	it := &c.items[i]
	inherited := it.TakenOver && it.Attempts == 2
	if !it.Untried && !inherited || !mayHaveArrived(&c.outcomes[i]) {
		return 0, false
	}
	// ClaimedAt is by the database's clock. If it doesn't lie between the start of the claim and the start of the call,
	// that clock differs from this host's, so use the start of the claim instead.
	claimed := it.ClaimedAt
	if claimed.Before(c.claimed) || claimed.After(c.during.Began) {
		claimed = c.claimed
	}
	return waitedForClaim(it) + c.during.Began.Sub(claimed), true
}

// mayHaveArrived reports whether the destination may have got the item in the call that had this outcome.
func mayHaveArrived(o *exporter.Outcome) bool {
	if o.Kind == exporter.Retry {
		return o.Cost != machine.Unsent
	}
	return o.Kind == exporter.Accepted || o.Health != exporter.NotCalled
}
