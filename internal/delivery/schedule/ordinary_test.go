package schedule

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/machine"
)

// This file has ordinary webhooks that are easy to treat badly.

// A receiver whose times differ from item to item gets nothing twice, and keeps up.
func TestMixedTimes(t *testing.T) {
	for name, tt := range map[string]struct {
		oneIn             int
		slow, gap, within time.Duration
	}{
		"a backlog, half take 3 s":       {oneIn: 2, slow: 3 * second, within: 40 * second},
		"ten a second, a fifth take 6 s": {oneIn: 5, slow: 6 * second, gap: 100 * ms, within: 10 * second},
		"ten a second, a fifth take 9 s": {oneIn: 5, slow: 9 * second, gap: 100 * ms, within: 15 * second},
	} {
		s := newSimulation(webhookLimits, 1, receiver{workers: many, service: 5 * ms})
		for i := range 600 {
			it := simItem{enqueued: time.Duration(i) * tt.gap}
			if i%tt.oneIn == 0 {
				it.service = tt.slow
			}
			s.add(it)
		}
		if s.run(time.Hour); s.sent != 600 || s.longestWait() > tt.within {
			t.Errorf("%s: %d requests, and an item has waited %v", name, s.sent, s.longestWait())
		}
	}
}

func TestSlowErrorsLeaveNoTrace(t *testing.T) {
	s := newSimulation(webhookLimits, 1, receiver{workers: many, service: 450 * ms, fault: during(0, 8*second, &crashed), faultTakes: 1200 * ms})
	s.enqueue(0, 50, 0)
	s.enqueue(20*second, 600, 0)
	if s.run(31 * second); s.open > 0 {
		t.Errorf("%d items of 9 seconds of work are open after 11", s.open)
	}
}

// A line whose first item keeps meeting a full receiver doesn't wait long after the other lines are done.
func TestOrderedLaneWithBare429(t *testing.T) {
	seeds := effort.Pick[uint64](25, 1000)
	for _, r := range []receiver{{workers: 4, holds: 4, service: 200 * ms}, {workers: many, rate: 20}} {
		r.refusal = tooMany
		for relays := 1; relays <= 2; relays++ {
			for seed := range seeds {
				s := newSimulation(webhookLimits, relays, r)
				s.random = rand.New(rand.NewPCG(seed, 2))
				s.enqueue(0, 600, 20)
				if s.run(time.Hour); s.at > 45*second {
					t.Errorf("%d workers, %d relays, seed %d: 30 seconds of work took %v", r.workers, relays, seed, s.at)
				}
			}
		}
	}
}

// A firewall that refuses some bodies pauses nothing, also when only those are left.
func TestFirewallRefusesOneBodyIn20(t *testing.T) {
	for _, gap := range []time.Duration{0, 100 * ms, 3 * second} {
		for relays := 1; relays <= 2; relays++ {
			s := newSimulation(webhookLimits, relays, receiver{workers: many, service: 5 * ms})
			for i := range 400 {
				it := simItem{enqueued: time.Duration(i) * gap}
				if i%20 == 0 {
					it.poison = &forbidden
				}
				s.add(it)
			}
			s.enqueue(30*time.Minute, 1, 0)
			if s.run(time.Hour); s.paused > 0 || s.longestWait() > second {
				t.Errorf("%d relays, an item every %v: paused for %v, and one has waited %v", relays, gap, s.paused, s.longestWait())
			}
		}
	}
}

func TestItemWithAKeyUsesUpItsAttempts(t *testing.T) {
	s := newSimulation(webhookLimits, 1, receiver{workers: many})
	s.add(simItem{key: "k", poison: &crashed})
	for at := second; at < 4*time.Hour; at += 20 * second {
		s.enqueue(at, 1, 0)
	}
	if s.run(4 * time.Hour); s.items[0].attempts != machine.DefaultPolicy().MaxAttempts || s.relays[0].Holds("k") {
		t.Errorf("it has used %d attempts, or its key is held", s.items[0].attempts)
	}
}

// Items that hang or are refused, all at once, keep the others waiting for about one such call.
func TestFailingItemsStarveNoOthers(t *testing.T) {
	for poison, within := range map[*exporter.Outcome]time.Duration{&noResponse: 25 * second, &tooMany: 10 * second} {
		for _, failing := range []int{1, 3, 4, 10} {
			for _, gap := range []time.Duration{500 * ms, 3 * second, 10 * second} {
				for variant := range 4 {
					relays := 1 + variant%2
					keyed := variant >= 2
					s := newSimulation(webhookLimits, relays, receiver{workers: many})
					add := func(it simItem, key int) {
						if keyed {
							it.key = strconv.Itoa(key)
						}
						s.add(it)
					}
					for at := time.Duration(0); at < 5*time.Minute; at += gap {
						add(simItem{enqueued: at}, int(at/gap)%8)
						for i := 0; at == 30*second && i < failing; i++ {
							add(simItem{enqueued: at + 100*ms, poison: poison}, 8+i)
						}
					}
					s.run(time.Hour)
					if retries := (s.sent - len(s.items)) / failing; s.longestWait() > within || retries > 20 {
						t.Errorf("%s for %d, %d relays, keys %v, an item every %v: one has waited %v, with %d retries for each",
							poison.Code, failing, relays, keyed, gap, s.longestWait(), retries)
					}
				}
			}
		}
	}
}

func TestRetryDoesNotWaitForABacklog(t *testing.T) {
	s := newSimulation(webhookLimits, 1, receiver{workers: 4, service: 200 * ms, fault: during(0, ms, &crashed)})
	s.enqueue(0, 1000, 0)
	if s.run(10 * second); s.items[0].accepted == 0 {
		t.Error("an item that has failed once still waits")
	}
}
