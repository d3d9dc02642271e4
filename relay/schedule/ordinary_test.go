package schedule

import (
	"testing"
	"time"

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

func TestOrderedLaneWithBare429(t *testing.T) {
	for _, r := range []receiver{{workers: 4, holds: 4, service: 200 * ms}, {workers: many, rate: 20}} {
		r.refusal = tooMany
		s := newSimulation(webhookLimits, 2, r)
		s.enqueue(0, 600, 20)
		if s.run(time.Hour); s.at > 45*second {
			t.Errorf("%+v: 30 seconds of work took %v", r, s.at)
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

func TestUntriedItemsGoBeforeRetries(t *testing.T) {
	q := NewQueue(QueueBound)
	q.Turn(Unkeyed("t"), Wake{ID: 1, Retry: true})
	q.Turn(Unkeyed("t"), Wake{ID: 2})
	if got := q.Choose(3, roomy); len(got) != 2 || got[0].ID != 2 {
		t.Errorf("the order is %+v", got)
	}
}
