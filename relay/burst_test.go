package relay

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// If claims take no time, a new lane's burst lasts exactly as long as its limits demand: 8 waves of 64 calls, or a full
// bucket of 47 and then 950 a second. The clock is synctest's.
func TestBurstUsesItsLimits(t *testing.T) {
	const n, slots, call = 500, 64, 50 * time.Millisecond
	for rate, want := range map[float64]time.Duration{0: 8 * call, 950: (n-47)*time.Second/950 + call} {
		synctest.Test(t, func(t *testing.T) {
			var inFlight atomic.Int64
			l := loose(t, &scripted{exporter.Limits{Concurrency: slots, Batch: 1, Rate: rate, Timeout: time.Second},
				func(_ context.Context, items []machine.Item) []exporter.Outcome {
					if got := inFlight.Add(1); got > slots {
						t.Errorf("rate %v: %d calls at once", rate, got)
					}
					defer inFlight.Add(-1)
					time.Sleep(call)
					return all(exporter.Accepted, items)
				}})
			began := time.Now()
			for left := n; left > 0; {
				room := l.claimer.room(time.Now())
				if room.Items == 0 {
					if room.Rated {
						room.Again = room.Again.Add(time.Nanosecond) // it is rounded down, and this clock doesn't run by itself
					}
					await(t.Context(), room.Again, nil, l.flow.Freed)
					continue
				}
				l.sender.send(t.Context(), claimOf(items(make([]string, min(room.Items, left))...)))
				left -= room.Items
			}
			l.sender.awaitIdle(t.Context())
			if took := time.Since(began); (took - want).Abs() > time.Microsecond {
				t.Errorf("rate %v: took %v, want %v", rate, took, want)
			}
			synctest.Wait()
		})
	}
}
