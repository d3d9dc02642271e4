package relay

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/timeout"
	"github.com/weir-relay/weir/relay/schedule"
)

// This file makes a lane's calls to its exporter, and gives up those that hang.

// errOvertaken cancels a call that hangs.
var errOvertaken = errors.New("no response, while later calls had theirs")

// lateDelay is the pause before an item is due again if its lease was about to end. Without it, the item could be late
// again.
const lateDelay = time.Second

// call makes one call of Deliver and returns its outcomes. An item with a key goes alone.
func (l *lane) call(ctx context.Context, key string, items []machine.Item, on lease) []exporter.Outcome {
	// If the process was stopped since the claim, another relay may have claimed the items by now.
	if ctx.Err() != nil || timeout.Left(on.until) < l.limits.Timeout {
		l.flow.NotSent(key, on.probe)
		return slices.Repeat([]exporter.Outcome{handedBack(lateDelay, "its lease was about to end before it was sent")}, len(items))
	}
	ctx, cancel := context.WithTimeout(ctx, l.limits.Timeout)
	defer cancel()
	ended := schedule.Call{Key: key, Domain: domain(key, &items[0]), Probe: on.probe}
	start := time.Now()
	var outcomes []exporter.Outcome
	if l.key == nil || on.pass || !on.probe && l.flow.Holds(key) { // an isolated key may only be slow
		outcomes = l.deliver(ctx, items)
	} else {
		outcomes, ended.Hung = l.deliverKeyed(ctx, items, start)
	}
	ended.Took = time.Since(start)
	l.heedPeers(ctx, items, outcomes, on)
	timed(items, ended.Took)
	l.sent.Store(start.UnixNano())
	e := callEnded{items, outcomes, Interval{start, start.Add(ended.Took)}, l.claimedAt(on), time.Now(), on.probe}
	l.observers.emit(e)
	if !on.pass {
		l.tried(key, items, outcomes)
		l.observers.emit(callJudged{e, l.flow.Learn(ended, outcomes, e.at)})
	}
	return outcomes
}

// codeTimeout is the code of a call without a response in time.
const codeTimeout = "timeout"

// failed reports whether the provider was asked, and didn't deal with the item.
func failed(o *exporter.Outcome) bool {
	return o.Health != exporter.Healthy && (o.Health != exporter.NotCalled || o.Code == codeTimeout)
}

// tried tells the queue for whom a call has worked.
func (l *lane) tried(key string, items []machine.Item, outcomes []exporter.Outcome) {
	for i := range items {
		// A batch often has runs of one tenant. Only the last of each counts.
		if i+1 == len(items) || items[i+1].TenantKey != items[i].TenantKey {
			l.queue.Tried(turnOf(key, &items[i]), failed(&outcomes[i]))
		}
	}
}

// deliverKeyed is deliver, but gives up if the provider hangs for this key while it responds to others.
func (l *lane) deliverKeyed(ctx context.Context, items []machine.Item, start time.Time) (outcomes []exporter.Outcome, hung bool) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	f := l.flow.CallBegan(start, func() { giveUp(errOvertaken) })
	outcomes = l.deliver(ctx, items)
	o := &outcomes[0]
	l.flow.CallEnded(f, o.Health == exporter.Healthy || o.Health == exporter.Busy, time.Now())
	hung = context.Cause(ctx) == errOvertaken && o.Kind == exporter.Retry && (o.Health == exporter.NotCalled || o.Health == exporter.Unreachable)
	if hung {
		o.Code, o.Detail, o.After = codeTimeout, errOvertaken.Error(), schedule.FirstPause
		if o.Cost == machine.Counted {
			o.Cost = machine.Waived
		}
	}
	return outcomes, hung
}

// deliver calls the exporter. If the exporter panics, or returns too few outcomes, nobody knows whether the items have
// arrived. They are retried, which is safe within the horizon, since the identifier stays the same.
func (l *lane) deliver(ctx context.Context, items []machine.Item) (outcomes []exporter.Outcome) {
	unknown := func(code, detail string) []exporter.Outcome {
		return slices.Repeat([]exporter.Outcome{{Kind: exporter.Retry, Health: exporter.Unreachable, Code: code, Detail: detail}}, len(items))
	}
	defer func() {
		if p := recover(); p != nil {
			l.log.Error("the exporter panicked; its items are retried", "panic", p, "stack", string(debug.Stack()))
			outcomes = unknown("exporter_panic", fmt.Sprint(p))
		}
	}()
	outcomes = currentOutcomes(l.export.Deliver(ctx, items))
	if len(outcomes) != len(items) {
		return unknown("exporter_answer", fmt.Sprintf("%d outcomes for %d items", len(outcomes), len(items)))
	}
	for i := range outcomes {
		if k := outcomes[i].Kind; k == 0 || k > exporter.Quarantined {
			outcomes[i] = unknown("exporter_answer", fmt.Sprintf("outcome of kind %d", k))[0]
		}
		if o := &outcomes[i]; o.Detail != "" && l.redact != nil {
			o.Detail = l.redact(o.Detail)
		}
	}
	return outcomes
}

// domain returns what is likely to fail together with an item: the items of its key, or only itself.
func domain(key string, it *machine.Item) string {
	if key != "" {
		return key
	}
	return it.Identifier()
}
