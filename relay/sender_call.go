package relay

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// This file makes a lane's calls to its exporter, and gives up those that hang at a billing provider.

// errOvertaken cancels a call that hangs.
var errOvertaken = errors.New("no response, while later calls had theirs")

// lateDelay is the pause before an item is due again if its lease was about to end. Without it, the item could be late
// again.
const lateDelay = time.Second

// call makes one call of Deliver and returns its outcomes. An item with a key goes alone.
func (s *sender) call(ctx context.Context, key string, items []machine.Item, on lease) []exporter.Outcome {
	if s.tooLate(ctx, on) {
		s.flow.NotSent(key, on.probe)
		return lateOutcomes(len(items))
	}
	calling, cancel := context.WithTimeout(ctx, s.limits.Timeout)
	defer cancel()
	if oldest := s.flow.OldestConnection(time.Now()); !oldest.IsZero() {
		calling = transmit.NotBefore(calling, oldest)
	}
	ended := schedule.Call{Key: key, Domain: domain(key, &items[0]), Probe: on.probe, Follows: s.flow.LatestRefusal()}
	start := time.Now()
	var outcomes []exporter.Outcome
	if s.waitsOut(key, on) {
		outcomes = s.deliverChecked(calling, items, on)
	} else {
		outcomes, ended.Hung = s.deliverKeyed(calling, items, on, start)
	}
	ended.Took = time.Since(start)
	if s.mayExcuse(&outcomes[0]) {
		ended.Enqueued = on.began.Add(items[0].InsertedAt.Sub(items[0].ClaimedAt))
	}
	e := s.endCall(ctx, items, outcomes, on, Interval{start, start.Add(ended.Took)})
	if !on.pass {
		s.judge(ctx, ended, e, on)
	}
	if e.onlyChecked() {
		omitRequest(outcomes)
	}
	return outcomes
}

// tooLate reports whether a call must not begin. If the process was stopped since the claim, another relay may have claimed the
// items by now.
func (s *sender) tooLate(ctx context.Context, on lease) bool {
	return ctx.Err() != nil || timeout.Left(on.until) < s.limits.Timeout
}

func lateOutcomes(items int) []exporter.Outcome {
	return slices.Repeat([]exporter.Outcome{handedBack(lateDelay, "its lease was about to end before it was sent")}, items)
}

// endCall completes the outcomes of a call, and tells the observers.
func (s *sender) endCall(ctx context.Context, items []machine.Item, outcomes []exporter.Outcome, on lease, during Interval) callEnded {
	s.heedPeers(ctx, items, outcomes, on)
	for i := range items {
		items[i].Took = during.Duration()
	}
	s.progress.sent.set(during.Began)
	e := callEnded{items: items, outcomes: outcomes, during: during, claimed: on.began, at: time.Now(), probe: on.probe}
	s.observers.emit(e)
	return e
}

// judge lets the flow learn from a call, which decides what its failures cost.
func (s *sender) judge(ctx context.Context, c schedule.Call, e callEnded, on lease) {
	var reported []exporter.Outcome
	if s.attemptsSet {
		reported = slices.Clone(e.outcomes)
	}
	var news schedule.News
	if s.bills() && c.Key != "" {
		news = s.flow.Learn(c, e.outcomes, e.at)
	} else {
		news = s.flow.LearnItems(c, e.items, e.outcomes, e.at)
	}
	if !news.Overloaded {
		s.tried(c.Key, e.items, e.outcomes)
	}
	s.observers.emit(callJudged{e, news})
	switch {
	case news.Unclear && s.attemptsSet && s.seemsUp(ctx, e.items, on):
		copy(e.outcomes, reported)
		news.Cause.Cost = machine.Counted
	case news.Backoff > 0 && news.Cause.After == 0:
		news.Cause.After = s.store.Policy().Backoff(news.Backoff)
	}
}

// bills reports whether the destination is a billing provider, which ignores repeats.
func (s *sender) bills() bool { return s.old != nil }

// waitsOut reports whether a call gets its whole timeout, even if it seems to hang.
func (s *sender) waitsOut(key string, on lease) bool {
	if !s.bills() || !s.keyed() || s.limits.Once || on.pass {
		return true
	}
	return !on.probe && s.flow.Holds(key) // a held customer may only be slow
}

// These are the codes of outcomes that the relay gives a call itself.
const (
	codeTimeout   = "timeout" // there was no response in time
	codePanic     = "exporter_panic"
	codeBadAnswer = "exporter_answer"
)

// mayExcuse reports whether a failure may use no attempt just because the provider might be down. A bug of the exporter is
// no outage, and whoever allows only one attempt wants no second one on a guess.
func (s *sender) mayExcuse(o *exporter.Outcome) bool {
	return o.Code != codePanic && o.Code != codeBadAnswer && s.store.Policy().MaxAttempts > 1
}

// failed reports whether the provider was asked, and didn't deal with the item.
func failed(o *exporter.Outcome) bool {
	return o.Health != exporter.Healthy && (o.Health != exporter.NotCalled || o.Code == codeTimeout)
}

// tried notes for whom a call has worked.
func (s *sender) tried(key string, items []machine.Item, outcomes []exporter.Outcome) {
	for i := range items {
		// A batch often has runs of one tenant. Only the last of each counts.
		if i+1 == len(items) || items[i+1].TenantKey != items[i].TenantKey {
			s.due.Called(key, &items[i], failed(&outcomes[i]))
		}
	}
}

// deliverKeyed is deliverChecked, but gives up if the provider hangs for this key while it responds to others.
func (s *sender) deliverKeyed(ctx context.Context, items []machine.Item, on lease, start time.Time) (outcomes []exporter.Outcome, hung bool) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	f := s.flow.CallBegan(start, func() { giveUp(errOvertaken) })
	outcomes = s.deliverChecked(ctx, items, on)
	o := &outcomes[0]
	s.flow.CallEnded(f, o.Health == exporter.Healthy || o.Health == exporter.Busy, time.Now())
	hung = context.Cause(ctx) == errOvertaken && o.Kind == exporter.Retry && (o.Health == exporter.NotCalled || o.Health == exporter.Unreachable)
	if hung {
		o.Code, o.Detail, o.After = codeTimeout, errOvertaken.Error(), schedule.FirstPause
		if o.Cost == machine.Counted {
			o.Cost = machine.Waived
		}
	}
	return outcomes, hung
}

// deliverChecked is deliver, but sends the item of a probe only after the provider has passed a check. Otherwise each
// probe of a long outage would leave another item that may have arrived, and that becomes uncertain at its horizon.
// Canaries are the exception.
func (s *sender) deliverChecked(ctx context.Context, items []machine.Item, on lease) []exporter.Outcome {
	if _, hasCheck := s.exporter.(exporter.Probed); !hasCheck || !on.probe {
		return s.deliver(ctx, items)
	}
	it := &items[0]
	itsDomain := domain(s.keyOf(it), it)
	if s.admitUnchecked(it, itsDomain) {
		outcomes := s.deliver(ctx, items)
		s.canaries.ended(it, itsDomain, outcomes[0])
		return outcomes
	}
	if err := s.probeProvider(ctx); err != nil {
		return slices.Repeat([]exporter.Outcome{keptBack(s.failedCheck(err))}, len(items))
	}
	return s.deliver(ctx, items)
}

// deliver calls the lane's exporter.
func (s *sender) deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	return s.deliverTo(ctx, s.exporter, items)
}

// deliverTo calls an exporter. If the exporter panics, or returns too few outcomes, nobody knows whether the items have
// arrived. They are retried, which is safe within the horizon, since the identifier stays the same.
func (s *sender) deliverTo(ctx context.Context, e exporter.Exporter, items []machine.Item) (outcomes []exporter.Outcome) {
	unknown := func(code, detail string) []exporter.Outcome {
		return slices.Repeat([]exporter.Outcome{{Kind: exporter.Retry, Health: exporter.Unreachable, Code: code, Detail: detail}}, len(items))
	}
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("the exporter panicked; its items are retried", "panic", p, "stack", string(debug.Stack()))
			outcomes = unknown(codePanic, fmt.Sprint(p))
		}
	}()
	outcomes = e.Deliver(ctx, items)
	if len(outcomes) != len(items) {
		return unknown(codeBadAnswer, fmt.Sprintf("%d outcomes for %d items", len(outcomes), len(items)))
	}
	for i := range outcomes {
		if k := outcomes[i].Kind; k == 0 || k > exporter.Quarantined {
			outcomes[i] = unknown(codeBadAnswer, fmt.Sprintf("outcome of kind %d", k))[0]
		}
		if s.ordered() && items[i].Attempts < s.store.Policy().MaxAttempts {
			outcomes[i] = outcomes[i].InOrder()
		}
		if o := &outcomes[i]; o.Detail != "" && s.config.Redact != nil {
			o.Detail = s.config.Redact(o.Detail)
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
