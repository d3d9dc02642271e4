package relay

import (
	"context"
	"errors"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// ErrDrop is what the function of an [ExporterFunc] returns, alone or wrapped, for an item that can never be sent. The
// relay stops trying, but deletes nothing: the item waits for a person, and [Relay.Parked] lists it.
var ErrDrop = errors.New("the item can never be sent")

// These are the codes of an ExporterFunc's outcomes. It also uses codeTimeout.
const (
	codeFailed    = "failed"
	codeDropped   = "dropped"
	codeCancelled = "cancelled"
)

// ExporterFunc returns an exporter that calls send for each item, within the limits of an [exporter.Func]: for up to 16
// items at once, and with a context that ends after 30 seconds. For batches or other limits, write an
// [exporter.Exporter].
//
//   - nil accepts the item. Return nil only once the destination has stored the item.
//   - [ErrDrop] rejects it. If an earlier call may have delivered the item, it becomes uncertain instead.
//   - After any other error, also after a timeout, the item is tried again after a backoff, as after a webhook's status
//     500. It becomes uncertain when it has used up the attempts of Config.Policy, or is past its horizon. While all
//     calls fail, the lane takes that for an outage: it pauses, and the items keep their attempts.
//   - After a panic, the item is tried again too. The relay logs the stack, and keeps running.
//
// After a crash, send may get an item again even though it has returned nil, always with the same Identifier. Send the
// identifier along, so that the receiver can ignore the repeat, as with [github.com/weir-relay/weir/inbox.Receive].
//
// send must be safe for concurrent use, return when ctx ends, and leave the item unchanged. The text of its error is
// stored with the item, so keep secrets out of errors, or set Config.Redact.
func ExporterFunc(send func(ctx context.Context, item *machine.Item) error) exporter.Func {
	return func(ctx context.Context, item *machine.Item) exporter.Outcome {
		err := send(ctx, item)
		if err == nil {
			return exporter.Outcome{Kind: exporter.Accepted}
		}
		outcome := classifyError(ctx, err)
		outcome.Detail = err.Error()
		return outcome.OrUncertain(item, true)
	}
}

// classifyError returns what the error of a call under ctx means. No error proves that nothing was sent, so no outcome
// is machine.Unsent.
func classifyError(ctx context.Context, err error) exporter.Outcome {
	switch {
	case errors.Is(err, ErrDrop):
		// The function may have rejected the payload without calling the destination. Reporting Healthy would then
		// wrongly end the pause of an outage.
		return exporter.Outcome{Kind: exporter.Rejected, Health: exporter.NotCalled, Code: codeDropped}
	case errors.Is(ctx.Err(), context.Canceled): // the relay is stopping
		return exporter.Outcome{Kind: exporter.Retry, Health: exporter.NotCalled, Code: codeCancelled}
	case ctx.Err() != nil, errors.Is(err, context.DeadlineExceeded):
		return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: codeTimeout}
	}
	// The lane learns from the calls for other items whether this item or the destination is at fault.
	return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: codeFailed}
}
