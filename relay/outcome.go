package relay

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// settlement is an item and its outcome, on their way to the table. The item has no payload.
type settlement struct {
	item    machine.Item
	outcome exporter.Outcome
}

const codeHandedBack = "handed_back"

// handedBack returns the outcome of an item that wasn't sent: its claim is undone.
func handedBack(delay time.Duration, why string) exporter.Outcome {
	return exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Unsent, After: max(delay, time.Nanosecond),
		Code: codeHandedBack, Detail: why,
	}
}

// exhausted returns the outcome of an item that must not be sent again.
func exhausted(why string) exporter.Outcome {
	return exporter.Outcome{
		Kind: exporter.Uncertain, Health: exporter.NotCalled, Code: "exhausted",
		Detail: "no further attempt is allowed (" + why + "), and nobody knows whether it arrived",
	}
}

// retryDelay returns how long an item waits for its next attempt. A failure that says nothing about the item has the
// shortest backoff, so that the item is sent soon after an outage, whatever happened to it before.
func retryDelay(item *machine.Item, o *exporter.Outcome, policy machine.Policy) time.Duration {
	switch {
	case o.After != 0:
		return o.After
	case o.Health == exporter.Unreachable && o.Cost == machine.Unsent:
		// The time spent waiting for a connection was a pause already: the destination got nothing.
		return max(policy.Backoff(1)-item.Took, time.Nanosecond)
	case o.Health == exporter.Unreachable && o.Cost != machine.Counted:
		return policy.Backoff(1)
	}
	return policy.Backoff(item.Attempts)
}
