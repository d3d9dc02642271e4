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

// Items that were claimed ahead never exceed the limit of calls. If the receiver changes, they go back soon and unused.
func TestItemsClaimedAhead(t *testing.T) {
	const slots = 8
	const ahead = 40
	accepted := exporter.Outcome{Kind: exporter.Accepted}
	for name, test := range map[string]struct {
		takes   time.Duration
		outcome exporter.Outcome
		sent    int
	}{
		"quick":   {takes: 5 * time.Millisecond, outcome: accepted, sent: slots + ahead},
		"slow":    {takes: 2 * time.Second, outcome: accepted, sent: slots},
		"down":    {takes: time.Millisecond, outcome: exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable}, sent: slots},
		"limited": {takes: time.Millisecond, outcome: exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited, All: true, After: time.Second}, sent: slots},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var inFlight atomic.Int64
				deliver := func(context.Context, []machine.Item) []exporter.Outcome {
					if n := inFlight.Add(1); n > slots {
						t.Errorf("%d calls are in flight", n)
					}
					defer inFlight.Add(-1)
					<-time.After(test.takes)
					return []exporter.Outcome{test.outcome}
				}
				l := loose(t, keyed{&scripted{exporter.Limits{Concurrency: slots, Batch: 1, Timeout: 15 * time.Second}, deliver}})
				c := claimOf(items(make([]string, slots+ahead)...))
				c.ahead = ahead
				began := time.Now()
				l.sender.send(t.Context(), c)
				if waited := time.Since(began); waited > slotWait {
					t.Errorf("the claimer has waited for %v", waited)
				}
				l.sender.awaitIdle(t.Context())
				synctest.Wait()
				idle(t, l)
				back := 0
				for _, s := range settled(l) {
					if s.outcome.Cost == machine.Unsent {
						back++
					}
				}
				if again := l.sender.mayClaimAhead(); again != (back == 0) {
					t.Errorf("after %d items went back, it may claim ahead: %v", back, again)
				}
				if want := slots + ahead - test.sent; back != want {
					t.Errorf("%d items went back unsent, want %d", back, want)
				}
			})
		})
	}
}

func TestWhoClaimsAhead(t *testing.T) {
	for name, test := range map[string]struct {
		takes time.Duration
		rate  float64
		once  bool
		want  int
	}{
		"a quick receiver": {takes: 10 * time.Millisecond, want: 40},
		"a slow one":       {takes: 60 * time.Millisecond},
		"a rate":           {takes: 10 * time.Millisecond, rate: 1000},
		"repeat is false":  {takes: 10 * time.Millisecond, once: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				limits := exporter.Limits{Concurrency: 8, Batch: 1, Timeout: 15 * time.Second, Rate: test.rate, Once: test.once}
				l := loose(t, keyed{&scripted{limits, func(_ context.Context, items []machine.Item) []exporter.Outcome {
					<-time.After(test.takes)
					return all(exporter.Accepted, items)
				}}})
				if got := l.claimer.ahead(l.claimer.room(time.Now())); got != 0 {
					t.Errorf("it claims %d items ahead before any response", got)
				}
				l.sender.send(t.Context(), claimOf(items("a")))
				l.sender.awaitIdle(t.Context())
				synctest.Wait()
				if got := l.claimer.ahead(l.claimer.room(time.Now())); got != test.want {
					t.Errorf("it claims %d items ahead, want %d", got, test.want)
				}
			})
		})
	}
}
