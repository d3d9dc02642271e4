package schedule

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

func outcome(s exporter.Health) *exporter.Outcome {
	return &exporter.Outcome{Kind: exporter.Retry, Health: s}
}

// broken is a breaker after failureThreshold failures.
func broken() *breaker {
	g := &breaker{}
	for key := range failureThreshold {
		g.record(fmt.Sprint(key), outcome(exporter.Unreachable), nil, false, time.Now())
	}
	return g
}

func TestBreakerTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &breaker{}
		for i := range failureThreshold {
			if a := g.allow(10, time.Now()); a.Items != 10 || a.Probe {
				t.Fatalf("after %d failures: want 10 admitted, got %+v", i, a)
			}
			outcomes := []exporter.Outcome{*outcome(exporter.Unreachable)}
			g.record(fmt.Sprint(i), &outcomes[0], outcomes, false, time.Now())
			if outcomes[0].Cost != machine.Counted {
				t.Errorf("failure %d: want it to count, got %v", i, outcomes[0].Cost)
			}
		}
		if a := g.allow(10, time.Now()); a.Items != 0 || a.Again.Before(time.Now().Add(ProbeEvery)) || g.paused() != Unreachable {
			t.Errorf("want a pause, got %+v, %q", a, g.paused())
		}
		outcomes := []exporter.Outcome{*outcome(exporter.Unreachable)}
		g.record("another", &outcomes[0], outcomes, false, time.Now())
		if outcomes[0].Cost != machine.Waived {
			t.Errorf("while broken: want the cost waived, got %v", outcomes[0].Cost)
		}
	})
}

// Calls that fail at the same moment don't all count: no more do than it takes to notice the outage.
// lesson 25
func TestFailuresAtTheSameMoment(t *testing.T) {
	for range 50 {
		g := &breaker{}
		var counted atomic.Int32
		var calls sync.WaitGroup
		start := make(chan struct{})
		for key := range 10 * failureThreshold {
			calls.Go(func() {
				outcomes := []exporter.Outcome{*outcome(exporter.Unreachable)}
				<-start
				g.record(fmt.Sprint(key), &outcomes[0], outcomes, false, time.Now())
				if outcomes[0].Cost == machine.Counted {
					counted.Add(1)
				}
			})
		}
		close(start)
		calls.Wait()
		if n := counted.Load(); n != failureThreshold {
			t.Fatalf("want %d failures counted, got %d", failureThreshold, n)
		}
	}
}

// lesson 35: if something in front of the provider blocks some items for their content, that is no outage. If it blocks
// all, it is.
func TestBreakerAndBlockedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &breaker{}
		for i := range 10 * blockAfter {
			g.record(fmt.Sprint(i%(blockAfter-1)), outcome(exporter.Blocked), nil, false, time.Now())
		}
		if a := g.allow(3, time.Now()); a.Items != 3 || a.Probe || g.paused() != "" {
			t.Fatalf("%d keys are blocked: want it open, got %+v, %q", blockAfter-1, a, g.paused())
		}
		g.record("another", outcome(exporter.Blocked), nil, false, time.Now())
		if a := g.allow(3, time.Now()); a.Items != 0 || g.paused() != Unreachable {
			t.Errorf("nobody gets through: want a pause, got %+v, %q", a, g.paused())
		}
	})
}

func TestBreakerCountsFailuresInARow(t *testing.T) {
	g := &breaker{}
	for range 10 * failureThreshold {
		for key := range failureThreshold - 1 {
			g.record(fmt.Sprint(key), outcome(exporter.Unreachable), nil, false, time.Now())
		}
		g.record("k", outcome(exporter.Healthy), nil, false, time.Now())
	}
	if a := g.allow(3, time.Now()); a.Items != 3 {
		t.Errorf("want it open, got %+v", a)
	}
}

// Probes come at a steady pace, however long the outage lasts, and whether or not earlier ones have ended.
func TestBreakerProbesByTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := broken()
		for i := range 100 {
			until := g.allow(5, time.Now()).Again
			if d := time.Until(until); d < ProbeEvery || d > ProbeEvery*5/4 {
				t.Fatalf("want a pause of %v and up to a quarter, got %v", ProbeEvery, d)
			}
			time.Sleep(time.Until(until))
			if a := g.allow(5, time.Now()); a.Items != 1 || !a.Probe {
				t.Fatalf("want one probe, got %+v", a)
			}
			if i%2 == 0 {
				g.record("k", outcome(exporter.Unreachable), nil, true, time.Now())
			}
		}
		g.record("k", outcome(exporter.Healthy), nil, true, time.Now())
		if a := g.allow(5, time.Now()); a.Items != 5 || g.paused() != "" {
			t.Errorf("want it open, got %+v, %q", a, g.paused())
		}
	})
}

// A pause that one probe is asked for holds, whatever becomes of the other probes in flight.
func TestBreakerKeepsAPauseAmongProbes(t *testing.T) {
	g, now := broken(), time.Now()
	g.record("a", &exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited, Pause: 10 * time.Second}, nil, true, now)
	g.record("b", outcome(exporter.Unreachable), nil, true, now)
	g.CancelProbe()
	if a := g.allow(5, now.Add(9*time.Second)); a.Items != 0 || g.paused() != RateLimited {
		t.Errorf("want the pause kept, got %+v, %q", a, g.paused())
	}
}

func TestBreakerProbeIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := broken()
		time.Sleep(2 * time.Second)
		for range 3 {
			if a := g.allow(5, time.Now()); !a.Probe {
				t.Fatalf("want a probe, got %+v", a)
			}
			g.CancelProbe()
		}
	})
}

func TestBreakerUnauthorized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &breaker{}
		g.record("k", outcome(exporter.Unauthorized), nil, false, time.Now())
		if a := g.allow(1, time.Now()); a.Items != 0 || g.paused() != Unauthorized {
			t.Errorf("want a pause at once, got %+v, %q", a, g.paused())
		}
		time.Sleep(2 * time.Second)
		g.allow(1, time.Now())
		// The first failure of another kind is a failed probe too.
		g.record("k", outcome(exporter.Unreachable), nil, true, time.Now())
		if a := g.allow(1, time.Now()); a.Items != 0 || a.Again.IsZero() || g.paused() != Unreachable {
			t.Errorf("want another pause, got %+v, %q", a, g.paused())
		}
	})
}

func TestBreakerRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &breaker{}
		want := FirstPause
		for range 6 {
			o := outcome(exporter.RateLimited)
			o.After = 10 * time.Second
			for range 20 { // a storm of them is one
				g.record("k", o, nil, false, time.Now())
			}
			a := g.allow(4, time.Now())
			if d := time.Until(a.Again); a.Items != 0 || d < want || d > want+want/4 {
				t.Errorf("want a pause of %v, got %+v (%v)", want, a, d)
			}
			if g.paused() != RateLimited {
				t.Errorf("want %q, got %q", RateLimited, g.paused())
			}
			time.Sleep(time.Until(a.Again))
			if a := g.allow(4, time.Now()); a.Items != 4 || a.Probe || g.paused() != "" {
				t.Errorf("want it open, got %+v, %q", a, g.paused())
			}
			want = min(2*want, 10*time.Second)
		}
	})
}

// lesson 35: a long pause that may be asked of one customer stops the others for half a minute; where they are refused
// too, it is everybody's, and one item at a time finds out when it is over.
func TestBreakerAskedForALongPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &breaker{}
		o := outcome(exporter.RateLimited)
		o.Pause, o.After = time.Hour, time.Hour
		g.record("bad", o, nil, false, time.Now())
		want, calls, begin := limitedPause, 0, time.Now()
		for ; time.Since(begin) < time.Hour; calls++ {
			a := g.allow(4, time.Now())
			if d := time.Until(a.Again); a.Items != 0 || d < want || d > want+want/4 {
				t.Fatalf("want a pause of %v, got %+v (%v)", want, a, d)
			}
			time.Sleep(time.Until(a.Again))
			if a := g.allow(4, time.Now()); !a.Probe || g.allow(4, time.Now()).Items != 0 {
				t.Fatalf("want one probe, got %+v", a)
			}
			g.record("other", o, nil, true, time.Now())
			want = min(2*want, longestLimited)
		}
		if calls > 20 {
			t.Errorf("%d calls in an hour in which the provider wants none", calls)
		}
		time.Sleep(2 * longestLimited)
		g.allow(4, time.Now())
		g.record("good", outcome(exporter.Healthy), nil, true, time.Now())
		if a := g.allow(4, time.Now()); a.Items != 4 || a.Probe {
			t.Errorf("want it open once another key works, got %+v", a)
		}
		// Who says that all are meant is believed, and so is who asks for little.
		for _, o := range []*exporter.Outcome{
			{Kind: exporter.Retry, Health: exporter.RateLimited, Pause: time.Hour, All: true},
			{Kind: exporter.Retry, Health: exporter.RateLimited, Pause: limitedPause},
		} {
			g := &breaker{}
			g.record("k", o, nil, false, time.Now())
			if a := g.allow(4, time.Now()); time.Until(a.Again) < o.Pause {
				t.Errorf("want a pause of %v, got %v", o.Pause, time.Until(a.Again))
			}
		}
	})
}

// Whatever outcomes come in whatever order, the breaker admits something in bounded time once every admitted
// item has had its outcome or was withdrawn.
func TestBreakerIsNeverStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		g := &breaker{}
		var inFlight []bool
		settle := func() {
			i := r.IntN(len(inFlight))
			probe := inFlight[i]
			inFlight = append(inFlight[:i], inFlight[i+1:]...)
			if probe && r.IntN(4) == 0 {
				g.CancelProbe()
				return
			}
			g.record(fmt.Sprint(r.IntN(9)), outcome(exporter.Health(r.IntN(int(exporter.NotCalled)+1))), nil, probe, time.Now())
		}
		for range 20000 {
			if len(inFlight) > 0 && r.IntN(2) == 0 {
				settle()
			}
			if a := g.allow(1+r.IntN(3), time.Now()); a.Probe {
				inFlight = append(inFlight, true)
			} else if a.Items > 0 {
				for range a.Items {
					inFlight = append(inFlight, a.Probe)
				}
			}
			time.Sleep(time.Duration(r.IntN(200)) * time.Millisecond)
			if r.IntN(50) == 0 {
				for len(inFlight) > 0 {
					settle()
				}
				time.Sleep(2 * longestLimited)
				if a := g.allow(1, time.Now()); a.Items < 1 {
					t.Fatalf("nothing is in flight, and nothing is admitted: %+v, %+v", a, g)
				} else {
					inFlight = append(inFlight, a.Probe)
				}
			}
		}
	})
}
