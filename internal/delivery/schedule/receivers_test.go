package schedule

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// tick is the time of a quick call.
const tick = 50 * ms

// twice is how many of 100 items may reach a receiver more than once, from one relay and from two.
type twice struct{ oneRelay, twoRelays int }

// With default settings, a slow receiver accepts all items within twice its own time. One that refuses what it has no room
// for refuses few calls. No item comes twice, except where a case says so: there, calls time out in the receiver's queue
// before the lane has found its limit. Those cases allow what the simulation gives, rounded up to a whole percent.
func TestSlowReceiversGetWhatTheyCanTake(t *testing.T) {
	for _, tt := range []struct {
		name string
		receiver
		limits      exporter.Limits // defaults to a webhook's
		items       int             // defaults to 250
		keys        int
		factor      time.Duration // times its own time that it may take; defaults to 2
		refusedMost int           // with two relays; defaults to 15 % of the items
		own         time.Duration // defaults to the time in which the workers do the items
		twice       twice
	}{
		{name: "5 workers, 2 s", workers: 5, service: 2 * second},
		{name: "5 workers, 2 s, 60 items", workers: 5, service: 2 * second, items: 60},
		{name: "5 workers, 2 s, 20 minutes of work", workers: 5, service: 2 * second, items: 3000},
		{name: "5 workers, 2 s, 50 keys", workers: 5, service: 2 * second, keys: 50},
		{name: "5 workers, 0 to 4 s", workers: 5, service: 2 * second, spread: 1},
		{name: "2 workers, 3 s", workers: 2, service: 3 * second, items: 100},
		{name: "3 workers, 5 s", workers: 3, service: 5 * second, items: 100, twice: twice{0, 3}},
		{name: "20 workers, 5 s", workers: 20, service: 5 * second, items: 500},
		{name: "1 worker, 0.5 s", workers: 1, service: 500 * ms},
		{name: "1 worker, 1 s", workers: 1, service: second, items: 60},
		{name: "1 worker, 2 s", workers: 1, service: 2 * second, items: 100},
		{name: "1 worker, 2 s, 20 keys", workers: 1, service: 2 * second, keys: 20},
		{name: "1 worker, 5 s", workers: 1, service: 5 * second, twice: twice{1, 8}},
		{name: "5 workers, 8 s", workers: 5, service: 8 * second, twice: twice{6, 7}},
		{name: "5 workers, 12 s", workers: 5, service: 12 * second, twice: twice{4, 6}},
		{name: "10 workers, 10 s", workers: 10, service: 10 * second, twice: twice{9, 12}},
		{
			name:    "20 workers, 14 s",
			workers: 20, service: 14 * second,
			items: 500, twice: twice{10, 16},
		},
		{name: "64 workers, 12 s", workers: 64, service: 12 * second, items: 500},
		{name: "64 workers, 4 to 12 s", workers: 64, service: 8 * second, spread: 0.5, items: 1000, factor: 3},
		{name: "shared processor", workers: 1, service: 400 * ms, shares: true},
		{name: "shared processors, 2 s", workers: 4, service: 2 * second, shares: true},
		{name: "503 above 15", workers: 5, service: 2 * second, holds: 15, refusal: unavailable},
		{name: "503 above 5", workers: 5, service: 2 * second, holds: 5, refusal: unavailable, refusedMost: 100},
		{name: "503 above 4, 0.2 s", workers: 2, service: 200 * ms, holds: 4, refusal: unavailable, items: 1000},
		{name: "429 above 10", workers: 5, service: 2 * second, holds: 10, refusal: tooMany},
		{name: "429 above 5", workers: 5, service: 2 * second, holds: 5, refusal: tooMany},
		{name: "504 after 10 s", workers: 5, service: 2 * second, proxy: 10 * second},
		{
			name:    "504 after 5 s",
			workers: 5, service: 2 * second, proxy: 5 * second,
			twice: twice{6, 8},
		},
		{
			name:    "slow for 100 s",
			workers: 5, service: 100 * ms, slow: 2 * second, slowFrom: 5 * second, slowUntil: 105 * second,
			items: 750, own: 110 * second, twice: twice{0, 8},
		},
		{
			name:    "a shared processor, slow for 100 s",
			workers: 5, shares: true, service: 100 * ms, slow: 2 * second, slowFrom: 5 * second, slowUntil: 105 * second,
			items: 1500, own: 125 * second, twice: twice{0, 5},
		},
		{
			name:    "batches",
			workers: 2, service: 50 * ms,
			limits: batchLimits, items: 20_000, twice: twice{0, 6},
		},
		{
			name:    "batches that take too long",
			workers: 4, service: 400 * ms,
			limits: batchLimits, items: 20_000, twice: twice{5, 10},
		},
		{
			name:    "Kafka's batches",
			workers: 1, service: 10 * ms,
			limits: kafkaLimits, items: 50_000, twice: twice{3, 10},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if testing.Short() && (tt.items > 500 || tt.service > 3*second) {
				t.Skip("a long simulation")
			}
			for relays := 1; relays <= 2; relays++ {
				items := cmp.Or(tt.items, 250)
				limits := cmp.Or(tt.limits, webhookLimits)
				workers := min(tt.workers, relays*limits.Concurrency)
				own := cmp.Or(tt.own, time.Duration(items)*tt.service/time.Duration(workers))
				s := newSimulation(limits, relays, tt.receiver)
				s.enqueue(0, items, tt.keys)
				s.run(3 * own)
				t.Logf("%d relays: %.2f of its own %v, %.1f%% twice, %.1f%% refused, paused for %v", relays,
					float64(s.at)/float64(own), own, 100*float64(s.repeats())/float64(items), 100*float64(s.refused)/float64(items), s.paused)
				refusedMost := items * 15 / 100
				repeatsMost := items * tt.twice.oneRelay / 100
				if relays > 1 {
					refusedMost = cmp.Or(tt.refusedMost, refusedMost)
					repeatsMost = items * tt.twice.twoRelays / 100
				}
				if longest := cmp.Or(tt.factor, 2) * own; s.open > 0 || s.at > longest {
					t.Errorf("%d relays: %d items are open after %v, want none after %v", relays, s.open, s.at, longest)
				}
				if s.repeats() > repeatsMost {
					t.Errorf("%d relays: %d items have come twice, want at most %d", relays, s.repeats(), repeatsMost)
				}
				if s.refused > refusedMost {
					t.Errorf("%d relays: %d items were refused, want at most %d", relays, s.refused, refusedMost)
				}
			}
		})
	}
}

// A receiver that is far away, or slow whatever its load, gets as many calls as the limits allow.
func TestDistantReceiversKeepTheirThroughput(t *testing.T) {
	oneInTen := func(o *exporter.Outcome) func(int, time.Duration) *exporter.Outcome {
		random := rand.New(rand.NewPCG(1, 2))
		failed := map[int]bool{}
		return func(item int, _ time.Duration) *exporter.Outcome {
			if random.IntN(10) != 0 || failed[item] {
				return nil
			}
			failed[item] = true
			return o
		}
	}
	for _, tt := range []struct {
		name string
		receiver
		limits exporter.Limits
		want   float64 // items a second, of two relays
	}{
		{"webhook", receiver{distance: 250 * ms}, webhookLimits, 64 / 0.3},
		{"webhook, 1 s", receiver{distance: 950 * ms}, webhookLimits, 64},
		{"webhook, times vary", receiver{service: 300 * ms, spread: 1, distance: 100 * ms}, webhookLimits, 64 / 0.425},
		{"webhook, some 503", receiver{distance: 250 * ms, fault: oneInTen(&unavailable)}, webhookLimits, 0.9 * 64 / 0.3},
		// Two such refusals in a row look like a full receiver, which costs up to a fifth of the others.
		{"webhook, some 503 at once", receiver{service: 300 * ms, spread: 0.5, fault: oneInTen(&unavailable)}, webhookLimits, 0.8 * 64 / 0.325},
		{"webhook, some 500", receiver{distance: 250 * ms, fault: oneInTen(&crashed)}, webhookLimits, 0.9 * 64 / 0.3},
		{"Stripe", receiver{distance: 250 * ms}, stripeLimits, 950},
		{"Kafka", receiver{distance: 950 * ms}, kafkaLimits, 4000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if testing.Short() && tt.want > 250 {
				t.Skip("a long simulation")
			}
			const span = 30 * second
			tt.workers = many
			s := newSimulation(tt.limits, 2, tt.receiver)
			s.enqueue(0, int(1.1*tt.want*span.Seconds()), 0)
			s.run(span)
			accepted := 0
			for _, it := range s.items {
				if it.accepted > 0 {
					accepted++
				}
			}
			got := float64(accepted) / span.Seconds()
			t.Logf("%.0f items a second, of %.0f", got, tt.want)
			if got < 0.9*tt.want || s.repeats() > 0 {
				t.Errorf("that is too few, or %d have come twice", s.repeats())
			}
		})
	}
}

// A receiver that has refused everything for a while wasn't too small, so its limit rises again within seconds.
func TestLimitRisesAfterAnOutage(t *testing.T) {
	for _, refusal := range []*exporter.Outcome{&unavailable, &tooMany} {
		for _, outage := range []time.Duration{500 * ms, 3 * second, 10 * second} {
			s := newSimulation(webhookLimits, 1, receiver{workers: many, service: 300 * ms, spread: 0.5})
			s.fault = func(_ int, at time.Duration) *exporter.Outcome {
				if at >= 2*second && at < 2*second+outage {
					return refusal
				}
				return nil
			}
			s.enqueue(0, 3000, 0)
			s.run(2*second + outage)
			flow, ended := s.relays[0], s.at
			for flow.Succeeded().Before(s.now().Add(-tick)) && s.at < ended+outage+3*second { // a pause after 429 doubles
				s.run(s.at + tick)
			}
			s.run(s.at + 3*second)
			if limit := flow.Limit(); limit < 16 {
				t.Errorf("%s for %v: %v after it, the limit is %d", refusal.Code, outage, s.at-ended, limit)
			}
		}
	}
}

// A receiver that used to be fast refuses most of a burst. That isn't the fault of the items, or of their keys.
func TestBurstAtAFullReceiver(t *testing.T) {
	for _, keys := range []int{0, 20} {
		for relays := 1; relays <= 2; relays++ {
			const items, own = 60, 15 * second
			s := newSimulation(webhookLimits, relays, receiver{workers: many, service: tick, refusal: unavailable})
			s.enqueue(0, 1000, 0)
			s.run(time.Minute)
			s.receiver = receiver{workers: 2, service: 500 * ms, holds: 2, refusal: unavailable}
			began := s.at
			s.enqueue(began, items, keys)
			s.run(began + 2*own)
			attempts := 0
			for _, it := range s.items {
				attempts += it.attempts
			}
			t.Logf("%d relays, %d keys: %v, %d refusals, %d attempts", relays, keys, s.at-began, s.refused, attempts)
			// The first refusal of each row counts, so one unlucky item may still be in its backoff.
			if s.open > 1 || attempts > items/5 || s.refused > 3*items {
				t.Errorf("%d items are open; want an attempt for a fifth of the items at most, and three refusals an item", s.open)
			}
		}
	}
}

// Quick responses to single calls don't prove that a receiver takes a burst.
func TestBurstAfterSingleQuickCalls(t *testing.T) {
	const items = 60
	s := newSimulation(webhookLimits, 2, receiver{workers: 2, service: tick, slow: second, slowFrom: 2 * second, slowUntil: time.Hour})
	for _, r := range s.relays {
		r.Learn(Call{Took: 5 * ms}, []exporter.Outcome{{Kind: exporter.Accepted}}, s.now())
	}
	s.enqueue(2*second, items, 0)
	s.run(time.Minute)
	if s.open > 0 || s.repeats() > 0 {
		t.Errorf("%d items are open, and %d have come twice", s.open, s.repeats())
	}
}
