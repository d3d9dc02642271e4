package relay

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// settlement is an item and its outcome, waiting to be saved. The item's payload has been dropped.
type settlement struct {
	item    machine.Item
	outcome exporter.Outcome
}

const codeHandedBack = "handed_back"

// handedBack returns the outcome of an item that wasn't sent: its claim is undone, and uses no attempt.
func handedBack(delay time.Duration, why string) exporter.Outcome {
	return exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Unsent, After: max(delay, time.Nanosecond),
		Code: codeHandedBack, Detail: why,
	}
}

// exhausted returns the outcome of an item that must not be sent again. why is a result of whyExhausted.
func exhausted(why string) exporter.Outcome {
	switch why {
	case "horizon":
		why = "its deduplication window (horizon) has passed"
	case "attempts":
		why = "it has used up its attempts"
	}
	return exporter.Outcome{
		Kind: exporter.Uncertain, Health: exporter.NotCalled, Code: "exhausted",
		Detail: "the item may or may not have arrived, and weir won't send it again, because " + why,
	}
}

// retryDelay returns how long an item waits for its next attempt. After a failure that isn't the item's fault, it
// returns the shortest backoff, so that the item is sent soon after an outage ends, however many attempts it has had.
func retryDelay(item *machine.Item, o *exporter.Outcome, policy machine.Policy) time.Duration {
	switch {
	case o.After != 0:
		return o.After
	case o.Health == exporter.Unreachable && o.Cost == machine.Unsent:
		// The destination got no request, so the time spent trying to connect counts towards the backoff.
		return max(policy.Backoff(1)-item.Took, time.Nanosecond)
	case o.Health == exporter.Unreachable && o.Cost != machine.Counted:
		return policy.Backoff(1)
	}
	return policy.Backoff(item.Attempts)
}
