package relay

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Activity is what a lane has done since the relay was started.
type Activity struct {
	// Committed is how many new items the relay has seen in the WAL. Only the relay that reads the WAL counts them.
	Committed int64
	// Outcomes is how many attempts have ended, by exporter.Kind.
	Outcomes [exporter.Quarantined + 1]int64
	// Stale is how many outcomes were discarded, because their items had been claimed again or finished, or because the
	// relay had reached another copy of the database, as after a failover.
	Stale int64
	// Probes is how many calls were made while the breaker was open.
	Probes int64
	// Latency has the times from an event's commit to its first send, including its wait in an outbox table.
	Latency Histogram
	// Answers has the durations of the calls to which the provider has responded.
	Answers Histogram
	// Calling is the sum of the durations of all calls.
	Calling time.Duration
	// Pause is the latest pause, which may be over, or nil. The value that it points to is immutable.
	Pause *Pause
}

// Pause is a period in which the circuit breaker stopped a lane's claims.
type Pause struct {
	Since  time.Time    `json:"since"`
	Causes []FailedCall `json:"causes"` // the last failed calls before the pause
	Probes int          `json:"probes"`
	Latest []FailedCall `json:"latest"` // the latest failed probes
}

// FailedCall is a call that the provider didn't accept. Item and Tenant are those of the call's first item. They are
// empty for a check, which sends no item.
type FailedCall struct {
	At     time.Time     `json:"at"`
	Took   time.Duration `json:"took"`
	Item   int64         `json:"item"`
	Tenant string        `json:"tenant"`
	Cause  string        `json:"cause"` // as in last_error
}

// keptCalls limits the length of Pause.Causes and Pause.Latest.
const keptCalls = 5

// activity counts what a lane does.
type activity struct {
	committed atomic.Int64
	stale     atomic.Int64
	latency   [len(Histogram{})]atomic.Int64

	mu     sync.Mutex
	calls  Activity
	failed []FailedCall // the latest failed calls since the last healthy one
}

func (a *activity) on(e event) {
	switch e := e.(type) {
	case itemInserted:
		a.committed.Add(1)
	case callEnded:
		for i := range e.items {
			if waited, first := e.firstSend(i); first {
				a.latency[bucket(waited)].Add(1)
			}
		}
	case callJudged:
		a.called(e)
	case lanePaused:
		a.mu.Lock()
		a.calls.Pause = &Pause{Since: time.Now(), Causes: a.failed}
		a.mu.Unlock()
	case outcomesLate:
		a.stale.Add(int64(e))
	case outcomesLost:
		a.stale.Add(int64(e))
	}
}

// called counts a call, and updates the record of the lane's latest pause.
func (a *activity) called(c callJudged) {
	first, took, now := &c.items[0], c.during.Duration(), c.at
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range c.outcomes {
		a.calls.Outcomes[c.outcomes[i].Kind]++
	}
	a.calls.Calling += took
	health := c.Cause.Health
	if health == exporter.NotCalled {
		return
	}
	if health != exporter.Unreachable {
		a.calls.Answers[bucket(took)]++
	}
	if c.probe {
		a.calls.Probes++
	}
	if health == exporter.Healthy {
		a.failed = nil
		return
	}
	call := failedCall(c.Cause, now, took)
	if !c.onlyChecked() {
		call.Item = first.ID
		call.Tenant = first.TenantKey
	}
	a.failed = withCall(a.failed, call)
	switch p := a.calls.Pause; {
	case c.Paused == "":
	case c.Was == "" || p == nil:
		a.calls.Pause = &Pause{Since: now, Causes: a.failed}
	case c.probe:
		a.calls.Pause = p.afterProbe(call)
	}
}

// failedCall describes a call that has ended with o, without naming an item.
func failedCall(o *exporter.Outcome, at time.Time, took time.Duration) FailedCall {
	cause := machine.Cause{Code: o.Code, Detail: strings.TrimPrefix(o.Detail, keptBackByCheck+": ")}
	return FailedCall{At: at, Took: took, Cause: cause.String()}
}

// withCall returns a copy of calls with latest appended, limited to the last keptCalls.
func withCall(calls []FailedCall, latest FailedCall) []FailedCall {
	return append(slices.Clone(calls[max(0, len(calls)-keptCalls+1):]), latest)
}

// afterProbe returns a copy of the pause with one more failed probe.
func (p *Pause) afterProbe(call FailedCall) *Pause {
	return &Pause{Since: p.Since, Causes: p.Causes, Probes: p.Probes + 1, Latest: withCall(p.Latest, call)}
}

func (a *activity) read() Activity {
	a.mu.Lock()
	all := a.calls
	a.mu.Unlock()
	all.Committed, all.Stale = a.committed.Load(), a.stale.Load()
	for i := range a.latency {
		all.Latency[i] = a.latency[i].Load()
	}
	return all
}

// bounds are the upper ends of a Histogram's buckets, in milliseconds. weir.rollups stores the buckets by position.
var bounds = [...]float64{.25, .5, .75, 1, 1.5, 2, 3, 5, 10, 25, 50, 75, 100, 150, 250, 500, 1e3, 2.5e3, 10e3, 60e3, 600e3}

// Histogram counts durations. Its last bucket has those above ten minutes.
type Histogram [len(bounds) + 1]int64

func bucket(d time.Duration) int {
	i, _ := slices.BinarySearch(bounds[:], float64(d)/float64(time.Millisecond))
	return i
}

// Plus returns h + times*o, bucket by bucket. With times = -1, it subtracts o.
func (h Histogram) Plus(o Histogram, times int64) Histogram {
	for i := range h {
		h[i] += times * o[i]
	}
	return h
}

// Within returns how many durations are in the buckets up to that of d.
func (h Histogram) Within(d time.Duration) (n int64) {
	for _, count := range h[:bucket(d)+1] {
		n += count
	}
	return n
}

// Count returns how many durations there are.
func (h Histogram) Count() int64 { return h.Within(time.Hour) }

// Quantile estimates the q-quantile, for q from 0 to 1, by linear interpolation within a bucket. It returns ten minutes
// at most, and 0 if h is empty.
func (h Histogram) Quantile(q float64) time.Duration {
	rank, ms := q*float64(h.Count()), 0.0
	for i := 0; i < len(bounds) && rank > 0; i++ {
		ms += (bounds[i] - ms) * min(1, rank/float64(h[i]))
		rank -= float64(h[i])
	}
	return time.Duration(ms * float64(time.Millisecond))
}
