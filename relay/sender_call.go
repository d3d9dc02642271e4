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

// This file makes a lane's calls to its exporter. For a billing provider, it also cancels calls that hang.

// errOvertaken is the cause with which a call is cancelled if it hangs while later calls get responses.
var errOvertaken = errors.New("this call got no response, although later calls did")

// lateDelay is the delay of an item that was handed back because its lease was about to end. Without a delay, the same
// could happen again at once.
const lateDelay = time.Second

// call makes one call of Deliver and returns its outcomes. If the exporter has keys, items is a single item.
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
	if s.getsFullTimeout(key, on) {
		outcomes = s.deliverChecked(calling, items, on)
	} else {
		outcomes, ended.Hung = s.deliverKeyed(calling, items, on, start)
	}
	ended.Took = time.Since(start)
	if s.mayWaiveAttempt(&outcomes[0]) {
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

// tooLate reports whether a call must not begin, because ctx has ended or the lease could end before the call does. If
// the process was suspended since the claim, another relay may have claimed the items by now.
func (s *sender) tooLate(ctx context.Context, on lease) bool {
	return ctx.Err() != nil || timeout.Left(on.until) < s.limits.Timeout
}

func lateOutcomes(items int) []exporter.Outcome {
	return slices.Repeat([]exporter.Outcome{handedBack(lateDelay, "not sent yet, because the relay's lease on the item was "+
		"about to expire")}, items)
}

// endCall finalizes the outcomes of a call, and tells the observers.
func (s *sender) endCall(ctx context.Context, items []machine.Item, outcomes []exporter.Outcome, on lease, during Interval) callEnded {
	s.adjustForPeers(ctx, items, outcomes, on)
	for i := range items {
		items[i].Took = during.Duration()
	}
	s.progress.sent.set(during.Began)
	e := callEnded{items: items, outcomes: outcomes, during: during, claimed: on.began, at: time.Now(), probe: on.probe}
	s.observers.emit(e)
	return e
}

// judge reports a call to the lane's flow control, which decides whether its failures use attempts, and how long the
// items back off.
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
		s.noteCalled(c.Key, e.items, e.outcomes)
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

// bills reports whether the destination is a billing provider. Those ignore duplicates.
func (s *sender) bills() bool { return s.old != nil }

// getsFullTimeout reports whether a call gets its whole timeout, even if it seems to hang.
func (s *sender) getsFullTimeout(key string, on lease) bool {
	if !s.bills() || !s.keyed() || s.limits.Once || on.pass {
		return true
	}
	// A key that is already isolated gets its whole timeout, since the provider may only be slow for that customer.
	return !on.probe && s.flow.Holds(key)
}

// These are the codes of outcomes that the relay gives a call itself.
const (
	codeTimeout   = "timeout" // there was no response in time
	codePanic     = "exporter_panic"
	codeBadAnswer = "exporter_answer"
)

// mayWaiveAttempt reports whether a failure may go uncounted on the mere suspicion that the provider is down. It may
// not if the exporter has a bug, which is no outage. Nor may it if the policy allows only one attempt, since that user
// wants no second attempt based on a guess.
func (s *sender) mayWaiveAttempt(o *exporter.Outcome) bool {
	return o.Code != codePanic && o.Code != codeBadAnswer && s.store.Policy().MaxAttempts > 1
}

// failed reports whether the provider was called, and failed to process the item.
func failed(o *exporter.Outcome) bool {
	return o.Health != exporter.Healthy && (o.Health != exporter.NotCalled || o.Code == codeTimeout)
}

// noteCalled tells package due for which tenants a call has succeeded or failed, which affects their round-robin order.
func (s *sender) noteCalled(key string, items []machine.Item, outcomes []exporter.Outcome) {
	for i := range items {
		// A batch often has consecutive items of one tenant. Only the last of those counts.
		if i+1 == len(items) || items[i+1].TenantKey != items[i].TenantKey {
			s.due.Called(key, &items[i], failed(&outcomes[i]))
		}
	}
}

// deliverKeyed is like deliverChecked, but cancels the call if it hangs while the provider responds for other keys.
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

// deliverChecked is like deliver, but sends the item of a probe only after the provider has passed a check. Otherwise
// each probe in a long outage would leave one more item that may have arrived, and each of those would become uncertain
// at its horizon. Only canaries are sent without the check.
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
		return unknown(codeBadAnswer, fmt.Sprintf("the exporter returned %d outcomes for %d items", len(outcomes), len(items)))
	}
	for i := range outcomes {
		if k := outcomes[i].Kind; k == 0 || k > exporter.Quarantined {
			outcomes[i] = unknown(codeBadAnswer, fmt.Sprintf("the exporter returned an outcome of the unknown kind %d", k))[0]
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

// domain returns an item's failure domain, the group of items that are likely to fail together: its key, or else only
// the item itself.
func domain(key string, it *machine.Item) string {
	if key != "" {
		return key
	}
	return it.Identifier()
}
