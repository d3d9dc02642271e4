package exporter

import (
	"time"

	"github.com/weir-relay/weir/machine"
)

// OrUncertain returns o as it holds for item, of which an earlier attempt may have arrived. It is for destinations that
// take a repeated item for a new one, and rely on the receiver to ignore it.
//
// A refusal then proves nothing of the earlier attempt. If the receiver doesn't ignore repeated items (repeat is false),
// an attempt that may have arrived must not be repeated either. In both cases a person decides.
func (o Outcome) OrUncertain(item *machine.Item, repeat bool) Outcome {
	refused := o.Kind == Rejected && !item.FirstAttempt
	open := o.Kind == Retry && o.Cost == machine.Counted && !repeat
	if refused || open {
		o.Kind, o.After = Uncertain, 0
	}
	return o
}

// InOrder returns o as it holds in a lane with an order. Later items would overtake one that is given up, so a refusal
// that is Mendable only uses an attempt, and the item keeps its place. Don't call it for an item's last attempt.
func (o Outcome) InOrder() Outcome {
	if !o.Mendable {
		return o
	}
	o.Kind = Retry
	o.Cost = machine.Counted
	if o.Health == Healthy {
		o.Health = Busy // a refusal is no success, and no sign of an outage
	}
	return o
}

// longestWait is how long an item waits for room at most, between two attempts.
const longestWait = 5 * time.Minute

// ForRoom returns o as it holds for an item that the destination can't take for now, since a queue is full or lacks
// replicas. That says nothing about the item, so it uses up no attempt. The backoff then wouldn't grow, so the item waits
// for an eighth of its age: each attempt may leave a copy somewhere.
//
// If the item may have arrived and repeat is false, o stays as it is, for OrUncertain.
func (o Outcome) ForRoom(item *machine.Item, repeat bool) Outcome {
	if o.Kind != Retry || o.Cost == machine.Unsent || !repeat {
		return o
	}
	o.Cost, o.After = machine.Waived, min(max(item.ClaimedAt.Sub(item.InsertedAt)/8, 0), longestWait)
	return o
}
