package schedule

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// One lost call of a hundred items is one sign of trouble, not a hundred.
func TestStrongestOutcome(t *testing.T) {
	h, u, r, n, b := exporter.Healthy, exporter.Unreachable, exporter.RateLimited, exporter.NotCalled, exporter.Blocked
	for _, tt := range []struct {
		signals []exporter.Health
		want    exporter.Health
	}{
		{[]exporter.Health{h}, h},
		{[]exporter.Health{n, n}, n},
		{[]exporter.Health{n, h, n}, h},
		{[]exporter.Health{h, u, h}, u},
		{[]exporter.Health{u, h, r}, r},
		{[]exporter.Health{n, b}, b},
		{[]exporter.Health{b, h, b}, h},
		{[]exporter.Health{h, b, u}, u},
	} {
		var outcomes []exporter.Outcome
		for _, s := range tt.signals {
			outcomes = append(outcomes, exporter.Outcome{Health: s})
		}
		if got := outcomes[strongest(outcomes)].Health; got != tt.want {
			t.Errorf("of %v: want %v, got %v", tt.signals, tt.want, got)
		}
	}
}

// A run takes its slot for about runSpan, so other lines don't wait long, and stays within the rate limit.
func TestRunsAreShort(t *testing.T) {
	for _, tt := range []struct {
		took  time.Duration
		depth int
		rate  float64
		want  machine.Runs
	}{
		{0, 1, 0, machine.Runs{Length: runCallsFirst, Items: MaxClaim}},
		{time.Microsecond, 1, 0, machine.Runs{Length: runCallsMost, Items: MaxClaim}},
		{10 * time.Millisecond, 1, 100, machine.Runs{Length: 25, Items: 25}},
		{10 * time.Millisecond, 500, 0, machine.Runs{Length: MaxClaim, Items: MaxClaim}},
		{time.Second, 1, 0, machine.Runs{Length: 1, Items: MaxClaim}},
	} {
		f := NewFlow(exporter.Limits{Concurrency: 4, Batch: tt.depth, Rate: tt.rate, Timeout: time.Minute})
		f.limit.usual = tt.took
		if got := f.Runs(tt.depth, time.Now()); got != tt.want {
			t.Errorf("%+v: got %+v", tt, got)
		}
	}
}

// After a failure runs are short, and in an outage there are none.
func TestRunsShrinkWithFailures(t *testing.T) {
	f, now := NewFlow(exporter.Limits{Concurrency: 4, Batch: 500, Timeout: time.Minute}), time.Now()
	for i, domain := range []string{"a", "b", "c", "d", "e"} {
		f.Learn(Call{Domain: domain}, []exporter.Outcome{{Kind: exporter.Retry, Health: exporter.Unreachable}}, now)
		if got := f.Runs(500, now).Length; i == 0 && got != runTroubled || i == 4 && got != 0 {
			t.Errorf("after %d failures: runs of %d", i+1, got)
		}
	}
}

// A backlog waits while other databases fill a whole limit, but not for long. A database without a backlog never waits.
func TestBacklogsTakeTurns(t *testing.T) {
	limits, shared := exporter.Limits{Concurrency: 4, Batch: 1, Timeout: time.Minute}, &Rate{}
	busy, backlog, quiet := NewSharedFlow(limits, shared), NewSharedFlow(limits, shared), NewSharedFlow(limits, shared)
	for f, n := range map[*Flow]int{backlog: 4, quiet: 1} {
		f.Advance(time.Now())
		f.Claimed(make([]machine.Item, n))
	}
	now := backlog.filled
	for range 3 {
		busy.TakeSlot()
	}
	if got := backlog.Room(now); got.Items != 4 {
		t.Errorf("beside three calls, a backlog may claim %+v", got)
	}
	busy.TakeSlot()
	got := backlog.Room(now)
	if want := (Permit{Again: now.Add(turnLongest)}); got != want {
		t.Errorf("beside four calls, a backlog may claim %+v, want %+v", got, want)
	}
	if got := backlog.Room(got.Again); got.Items != 4 {
		t.Errorf("after its wait, a backlog may claim %+v", got)
	}
	if got := quiet.Room(now); got.Items != 4 {
		t.Errorf("a database without a backlog may claim %+v", got)
	}
	if busy.FreeSlot(); backlog.Room(now).Items != 4 {
		t.Error("a backlog still waits after a call has ended")
	}
}

// NewFlow returns a flow that has its rate to itself.
func NewFlow(limits exporter.Limits) *Flow { return NewSharedFlow(limits, NewRate(limits.Rate)) }
