package schedule

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// An outage uses no attempts of a lane with few items, shows as a pause, and is soon over for them.
func TestOutageOfAQuietLane(t *testing.T) {
	const outage = 100 * second
	for kind, fault := range map[string]*exporter.Outcome{"503": &unavailable, "silence": &noResponse} {
		for _, tt := range []struct{ relays, items, keys int }{
			{1, 1, 0}, {2, 1, 0}, {1, 1, 1}, {2, 1, 1}, {1, 2, 0}, {2, 4, 0}, {2, 4, 2}, {2, 100, 0},
		} {
			t.Run(fmt.Sprintf("%s/%+v", kind, tt), func(t *testing.T) {
				s := newSimulation(webhookLimits, tt.relays, receiver{workers: many})
				s.fault = func(_ int, at time.Duration) *exporter.Outcome {
					if at > second && at < outage {
						return fault
					}
					return nil
				}
				s.enqueue(0, 20, 0)
				s.enqueue(2*second, tt.items, tt.keys)
				for at := 15 * second; at < outage; at += 15 * second {
					s.run(at)
					for _, r := range s.relays {
						r.Pause(s.now()) // as a lane does when its check fails
					}
				}
				if s.pausedFor() != Unreachable {
					t.Error("the lane isn't paused")
				}
				s.run(2 * outage)
				for _, it := range s.items {
					if it.attempts > 0 {
						t.Errorf("item %d has used %d attempts", it.id, it.attempts)
					}
				}
				bound := 12 * second // a backoff, and the gap between probes
				if fault == &noResponse {
					bound = 35 * second // a call that hangs when it ends, and the rest after that
				}
				if t.Logf("all are accepted %v after it", s.at-outage); s.at-outage > bound {
					t.Errorf("want %v at most", bound)
				}
			})
		}
	}
}

// One item that always fails uses up its attempts while others are accepted, delays none of them, and never pauses the lane.
func TestPoisonedItem(t *testing.T) {
	for kind, fault := range map[string]*exporter.Outcome{"500": &crashed, "503": &unavailable, "silence": &noResponse} {
		for _, every := range []time.Duration{second, 40 * second} {
			t.Run(fmt.Sprintf("%s/others every %v", kind, every), func(t *testing.T) {
				s := newSimulation(webhookLimits, 1, receiver{workers: many})
				s.fault = func(item int, _ time.Duration) *exporter.Outcome {
					if item == 0 {
						return fault
					}
					return nil
				}
				s.enqueue(0, 1, 0)
				for at := 30 * second; at < 5*time.Minute; at += every {
					s.enqueue(at, 1, 0)
				}
				s.run(5*time.Minute + second)
				for _, it := range s.items[1:] {
					if it.accepted == 0 || it.accepted-it.enqueued > 2*tick {
						t.Fatalf("item %d was enqueued at %v, and accepted at %v", it.id, it.enqueued, it.accepted)
					}
				}
				isolated, _ := s.relays[0].Isolated(0, s.now())
				if attempts := s.items[0].attempts; attempts < 4 || isolated != 1 || s.paused > 0 {
					t.Errorf("it has used %d attempts, %d are isolated, and the lane was paused for %v", attempts, isolated, s.paused)
				}
				if s.relays[0].MayBeDown() {
					t.Error("the provider is suspected, although it has taken other items")
				}
			})
		}
	}
}

// A paused lane doesn't fill the queue of a receiver that gives no response, but keeps trying it.
func TestProbesOfASilentReceiverAreSpaced(t *testing.T) {
	s := newSimulation(webhookLimits, 1, receiver{fault: func(int, time.Duration) *exporter.Outcome { return &noResponse }})
	s.enqueue(0, 250, 0)
	s.run(3 * time.Minute)
	before := s.sent
	s.run(13 * time.Minute)
	if calls := s.sent - before; calls < 10 || calls > 14 || s.pausedFor() != Unreachable {
		t.Errorf("%d calls in ten minutes, paused for %q; want one in three or four timeouts", calls, s.pausedFor())
	}
}
