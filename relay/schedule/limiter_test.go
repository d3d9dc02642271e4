package schedule

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// taker is a provider of a certain capacity, seen through a limiter, in rounds of one response's duration.
type taker struct {
	w   *limiter
	now time.Time
}

// round returns the result of a round with a full limiter. Above its capacity the provider says so, or its responses
// are late.
func (f *taker) round(capacity int, limits bool, took time.Duration) {
	n := f.w.Limit()
	for i := range n {
		signal, latency := exporter.Healthy, took
		if i >= capacity {
			if limits {
				signal = exporter.RateLimited
			}
		}
		if !limits {
			latency = took * time.Duration(max(n, capacity)) / time.Duration(capacity)
		}
		f.w.record(signal, latency, n, f.now)
	}
	f.now = f.now.Add(took)
}

func TestLimiterFindsTheCapacity(t *testing.T) {
	for _, tt := range []struct {
		name     string
		capacity int
		limits   bool
	}{
		{"a provider that limits", 40, true},
		{"a provider that becomes slow", 40, false},
		{"a small one", 3, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := taker{newLimiter(256), time.Unix(0, 0)}
			f.w.record(exporter.Healthy, 100*time.Millisecond, 1, f.now) // slow is slower than an earlier response
			var used, rounds int
			for i := range 400 {
				f.round(tt.capacity, tt.limits, 100*time.Millisecond)
				if i >= 200 {
					used, rounds = used+f.w.Limit(), rounds+1
				}
			}
			if mean := float64(used) / float64(rounds); mean < 0.6*float64(tt.capacity) || mean > 2.5*float64(tt.capacity) {
				t.Errorf("the window settled at %.1f calls, the provider takes %d", mean, tt.capacity)
			}
		})
	}
}

func TestLimiterOpensFast(t *testing.T) {
	f := taker{newLimiter(256), time.Unix(0, 0)}
	f.w.restart(0)
	for range 5 {
		f.round(1000, true, 100*time.Millisecond)
	}
	if n := f.w.Limit(); n != 256 {
		t.Errorf("after 5 round trips without trouble %d calls may be in flight, want all 256", n)
	}
}

func TestLimiterStaysWhereItIsNotUsedUp(t *testing.T) {
	w := newLimiter(256)
	w.restart(0)
	for i := range 1000 { // fast responses don't raise it, and slow ones don't lower it
		w.record(exporter.Healthy, time.Duration(1+i/500*20)*50*time.Millisecond, 3, time.Unix(int64(i), 0))
	}
	if n := w.Limit(); n != limiterRestart {
		t.Errorf("3 calls in flight moved the window to %d", n)
	}
}

func TestLimiterShrinksOncePerRoundTrip(t *testing.T) {
	w := newLimiter(16)
	now := time.Unix(0, 0)
	w.record(exporter.Healthy, 100*time.Millisecond, 1, now)
	for range 50 {
		w.record(exporter.RateLimited, time.Millisecond, 16, now.Add(time.Second))
	}
	if n := w.Limit(); n != 11 {
		t.Errorf("a burst of refusals left %d of 16 calls, want one cut to 11", n)
	}
}

func TestLimiterKeepsItsBounds(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	w := newLimiter(7)
	now := time.Unix(0, 0)
	for range 20000 {
		now = now.Add(time.Duration(rng.IntN(200)) * time.Millisecond)
		w.record(exporter.Health(rng.IntN(5)), time.Duration(rng.IntN(5000))*time.Millisecond, rng.IntN(10), now)
		if n := w.Limit(); n < 1 || n > 7 {
			t.Fatalf("%d calls, want 1 to 7", n)
		}
	}
}

// Slow calls reach the rate within a few round trips, also if their times vary, and take no more slots than that needs.
func TestLimiterStretchesToTheRate(t *testing.T) {
	for _, tt := range []struct {
		name        string
		rate        float64
		took        time.Duration
		least, most int
	}{
		{name: "fast calls", rate: 950, took: 20 * time.Millisecond, least: 64, most: 64},
		{name: "slow calls", rate: 950, took: 300 * time.Millisecond, least: 285, most: 450},
		{name: "very slow calls", rate: 950, took: 5 * time.Second, least: stretchMost, most: stretchMost},
		{name: "no rate limit", took: 300 * time.Millisecond, least: 64, most: 64},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := NewFlow(exporter.Limits{Concurrency: 64, Batch: 1, Rate: tt.rate})
			f.Stretch()
			r := rand.New(rand.NewPCG(1, 2))
			now := time.Unix(0, 0)
			f.limiter.record(exporter.Healthy, tt.took/4, 64, now)
			for range 6 {
				n := f.Limit()
				for range n {
					f.limiter.record(exporter.Healthy, tt.took/2+time.Duration(r.Int64N(int64(tt.took))), n, now)
				}
				now = now.Add(tt.took)
			}
			if n := f.Limit(); n < tt.least || n > tt.most {
				t.Errorf("%d calls at once, want %d to %d", n, tt.least, tt.most)
			}
		})
	}
}

// A provider that refuses more calls, or queues them, doesn't get the calls that the rate would need.
func TestStretchedLimiterBacksOff(t *testing.T) {
	const capacity = 100
	for name, limits := range map[string]bool{"refuses": true, "queues": false} {
		flow := NewFlow(exporter.Limits{Concurrency: 64, Batch: 1, Rate: 950})
		flow.Stretch()
		f := taker{w: flow.limiter, now: time.Unix(0, 0)}
		var highest int
		for i := range 100 {
			f.round(capacity, limits, 500*time.Millisecond)
			if i >= 30 {
				highest = max(highest, f.w.Limit())
			}
		}
		if highest < capacity*0.7 || highest > capacity*2.6 {
			t.Errorf("a provider that %s above %d calls gets up to %d", name, capacity, highest)
		}
	}
}

// A provider that becomes slower whatever its load gets the calls that the rate needs, after a short retreat.
func TestLimiterAcceptsASlowerProvider(t *testing.T) {
	for _, took := range []time.Duration{125 * time.Millisecond, 300 * time.Millisecond, time.Second} {
		for seed := range uint64(20) {
			f := NewFlow(exporter.Limits{Concurrency: 64, Batch: 1, Rate: 950})
			f.Stretch()
			r := rand.New(rand.NewPCG(seed, 2))
			now := time.Unix(0, 0)
			for round := range 60 {
				mean := took
				if round < 20 {
					mean = 50 * time.Millisecond
				}
				n := f.Limit()
				for range n {
					now = now.Add(mean / time.Duration(n))
					f.limiter.record(exporter.Healthy, mean/2+time.Duration(r.Int64N(int64(mean))), n, now)
				}
			}
			if n, needed := f.Limit(), 0.85*950*took.Seconds(); float64(n) < needed {
				t.Errorf("calls of %v, seed %d: %d at once, want %.0f", took, seed, n, needed)
			}
		}
	}
}
