package schedule

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// Whatever has filled the queue of a receiver that answers one request within the timeout, the relays let it empty, and
// all items are accepted. Relays that get in each other's way need several times its own time, and those that
// exceed its room by far need a longer timeout.
func TestRelaysNeverKeepAQueueFull(t *testing.T) {
	const queued = 20 // requests at the start
	for _, service := range []time.Duration{2 * second, 6 * second, 10 * second} {
		for _, tt := range []struct {
			name        string
			items, keys int
			wasFast     bool
			holds       int
			concurrency int // as a setting
		}{
			{name: "backlog", items: 30},
			{name: "four items", items: 4},
			{name: "three keys", items: 12, keys: 3},
			{name: "503 if the queue is full", items: 30, holds: queued},
			{name: "was fast", items: 30, wasFast: true},
			{name: "was fast, four items", items: 4, wasFast: true},
			{name: "concurrency 8", items: 30, concurrency: 8},
		} {
			t.Run(fmt.Sprintf("%v/%s", service, tt.name), func(t *testing.T) {
				if testing.Short() && (service != 6*second || tt.name != "backlog") {
					t.Skip("a long simulation")
				}
				limits := webhookLimits
				if tt.concurrency > 0 {
					limits.Concurrency = tt.concurrency
					limits.Initial = tt.concurrency
				}
				for relays := 1; relays <= 3 && time.Duration(relays)*service <= 20*second; relays++ {
					s := newSimulation(limits, relays, receiver{workers: many, service: tick})
					if tt.wasFast {
						s.enqueue(second, 600, 0)
						s.run(time.Minute)
					}
					s.receiver = receiver{workers: 1, service: service, holds: tt.holds, refusal: unavailable}
					s.cold = s.at + queued*service
					own := time.Duration(queued+tt.items) * service
					s.enqueue(s.at, tt.items, tt.keys)
					s.run(15 * own)
					t.Logf("%d relays: %.1f of its own %v", relays, float64(s.at)/float64(own), own)
					if s.open > 0 {
						t.Errorf("%d items are open, and the receiver has %d requests in its queue", s.open, len(s.queue))
					}
				}
			})
		}
	}
}

// Items that hang in a quiet lane don't make it back off from a receiver that has been quick.
func TestHangingItemsDelayNoLaterOne(t *testing.T) {
	const hanging = 2
	s := newSimulation(webhookLimits, 1, receiver{workers: many, fault: func(item int, _ time.Duration) *exporter.Outcome {
		if item >= 1 && item <= hanging {
			return &noResponse
		}
		return nil
	}})
	s.enqueue(0, 1, 0)
	s.enqueue(second, hanging, 0)
	for at := 5 * time.Minute; at < 30*time.Minute; at += 5*time.Minute + 7*second {
		s.enqueue(at, 1, 0)
	}
	s.run(30 * time.Minute)
	for _, it := range s.items[hanging+1:] {
		if it.accepted == 0 || it.accepted-it.enqueued > second {
			t.Errorf("item %d was enqueued at %v, and accepted at %v", it.id, it.enqueued, it.accepted)
		}
	}
}

// A burst at a receiver that has become slow since the last one doesn't begin with that one's limit.
func TestBurstAtAReceiverThatHasBecomeSlow(t *testing.T) {
	for _, tt := range []struct{ workers, items int }{{5, 100}, {2, 80}} {
		for _, trickle := range []int{0, 20} {
			s := newSimulation(webhookLimits, 2, receiver{workers: many, service: 2 * tick, spread: 0.9})
			s.enqueue(second, 600, 0)
			s.run(time.Minute)
			for i := range trickle {
				s.enqueue(s.at+time.Duration(i)*200*ms, 1, 0)
			}
			s.run(time.Minute)
			s.receiver = receiver{workers: tt.workers, service: 2 * second}
			began := s.at + 2*second
			if trickle > 0 {
				began = s.at
			}
			own := time.Duration(tt.items/tt.workers) * s.service
			s.enqueue(began, tt.items, 0)
			s.run(began + 2*own)
			t.Logf("%+v after %d single items: %v of its own %v, %d twice", tt, trickle, s.at-began, own, s.repeats())
			if s.open > 0 || s.repeats() > tt.items/10 {
				t.Errorf("%d items are open; want none, and at most a tenth twice", s.open)
			}
		}
	}
}
