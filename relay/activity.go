package relay

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/schedule"
)

// Activity is what a lane has done since the relay was started.
type Activity struct {
	// Committed is how many new items the stream has announced. Only the relay that streams counts them.
	Committed int64
	// Outcomes is how many attempts have ended, by exporter.Kind.
	Outcomes [exporter.Quarantined + 1]int64
	// Probes is how many calls were made while the breaker was open.
	Probes int64
	// Latency has the times from an item's commit to its first send; from its insertion, if a sweep has found it.
	Latency Histogram
	// Answers has the durations of the calls to which the provider has responded.
	Answers Histogram
	// Pause is the latest pause, which may be over, or nil. It is never changed.
	Pause *Pause
}

// Pause is a time in which the breaker stopped a lane's claims.
type Pause struct {
	Since  time.Time    `json:"since"`
	Causes []FailedCall `json:"causes"` // the last calls before it
	Probes int          `json:"probes"`
	Latest []FailedCall `json:"latest"` // of the probes
}

// FailedCall is a call that the provider didn't accept, by the first of its items.
type FailedCall struct {
	At     time.Time     `json:"at"`
	Took   time.Duration `json:"took"`
	Item   int64         `json:"item"`
	Tenant string        `json:"tenant"`
	Cause  string        `json:"cause"` // as in last_error
}

// keptCalls limits each list of a Pause.
const keptCalls = 5

// activity counts what a lane does.
type activity struct {
	committed atomic.Int64
	latency   [len(Histogram{})]atomic.Int64

	mu     sync.Mutex
	calls  Activity
	failed []FailedCall // since the provider last worked
}

// leaves counts an item that is about to be sent. commit is zero if no wake has told it.
func (a *activity) leaves(it *machine.Item, commit, now time.Time) {
	switch {
	case !it.FirstAttempt:
	case commit.IsZero():
		a.latency[bucket(it.ClaimedAt.Sub(it.InsertedAt))].Add(1)
	default:
		a.latency[bucket(now.Sub(commit))].Add(1)
	}
}

// called counts a call, and follows the lane's pauses.
func (a *activity) called(first *machine.Item, outcomes []exporter.Outcome, c schedule.Call, news schedule.News, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range outcomes {
		a.calls.Outcomes[outcomes[i].Kind]++
	}
	health := news.Cause.Health
	if health == exporter.NotCalled {
		return
	}
	if health != exporter.Unreachable {
		a.calls.Answers[bucket(c.Took)]++
	}
	if c.Probe {
		a.calls.Probes++
	}
	if health == exporter.Healthy {
		a.failed = nil
		return
	}
	with := func(calls []FailedCall) []FailedCall {
		cause := machine.Cause{Code: news.Cause.Code, Detail: news.Cause.Detail}
		return append(slices.Clone(calls[max(0, len(calls)-keptCalls+1):]), FailedCall{now, c.Took, first.ID, first.TenantKey, cause.String()})
	}
	a.failed = with(a.failed)
	switch p := a.calls.Pause; {
	case news.Paused == "":
	case news.Was == "" || p == nil:
		a.calls.Pause = &Pause{Since: now, Causes: a.failed}
	case c.Probe:
		a.calls.Pause = &Pause{Since: p.Since, Causes: p.Causes, Probes: p.Probes + 1, Latest: with(p.Latest)}
	}
}

func (a *activity) read() Activity {
	a.mu.Lock()
	all := a.calls
	a.mu.Unlock()
	all.Committed = a.committed.Load()
	for i := range a.latency {
		all.Latency[i] = a.latency[i].Load()
	}
	return all
}
