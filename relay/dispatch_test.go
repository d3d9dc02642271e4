package relay

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// Stripe takes one call at a time for each customer and meter.
func TestOneCallInFlightPerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		inFlight, most := map[string]int{}, 0
		var order []int64
		l := loose(t, keyed{&scripted{exporter.Limits{Concurrency: 64, Batch: 10, Timeout: time.Second},
			func(_ context.Context, items []machine.Item) []exporter.Outcome {
				if len(items) != 1 {
					t.Errorf("want one item a call, got %d", len(items))
				}
				mu.Lock()
				inFlight[items[0].TenantKey]++
				most = max(most, inFlight[items[0].TenantKey])
				order = append(order, items[0].ID)
				mu.Unlock()
				time.Sleep(10 * time.Millisecond)
				mu.Lock()
				inFlight[items[0].TenantKey]--
				mu.Unlock()
				return all(exporter.Accepted, items)
			}}})
		l.sender.send(t.Context(), claimOf(items("a", "a", "a", "a", "a", "b")))
		if n := l.claimer.room(time.Now()).Items; n != l.flow.Limit()-2 {
			t.Errorf("want a slot taken for each key, got room for %d", n)
		}
		l.sender.awaitIdle(t.Context())
		synctest.Wait()
		if most != 1 || len(order) != 6 || len(settled(l)) != 6 {
			t.Errorf("want 1 in flight per key and 6 sent, got %d, %v", most, order)
		}
		idle(t, l)
	})
}

// One key with nine tenths of the items doesn't delay the rest: what doesn't fit its queue is handed back, to come
// in its turn.
func TestBusyKeyLeavesRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		done := map[string]time.Duration{}
		start := time.Now()
		l := loose(t, keyed{&scripted{exporter.Limits{Concurrency: 3, Batch: 1, Timeout: time.Second},
			func(_ context.Context, items []machine.Item) []exporter.Outcome {
				time.Sleep(100 * time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				done[fmt.Sprint(items[0].TenantKey, items[0].ID)] = time.Since(start)
				return all(exporter.Accepted, items)
			}}})
		var backlog []machine.Item
		for i := range 100 {
			tenant := "whale"
			if i%10 == 9 {
				tenant = fmt.Sprint("minnow", i)
			}
			backlog = append(backlog, machine.Item{ID: int64(i), Attempts: 1, TenantKey: tenant, FirstAttempt: true})
		}
		for len(backlog) > 0 {
			room := l.claimer.room(time.Now())
			if room.Items == 0 {
				await(t.Context(), room.Again, nil, l.flow.Freed)
				continue
			}
			n := min(room.Items, len(backlog))
			l.sender.send(t.Context(), claimOf(append([]machine.Item(nil), backlog[:n]...)))
			backlog = backlog[n:]
		}
		took := time.Since(start)
		l.sender.awaitIdle(t.Context())
		synctest.Wait()
		if took > time.Second {
			t.Errorf("want the backlog looked through at once, took %v", took)
		}
		for key, at := range done {
			if key[:3] == "min" && at > 700*time.Millisecond {
				t.Errorf("%s waited %v for another key", key, at)
			}
		}
		var back int
		var last time.Duration
		for _, s := range settled(l) {
			if s.outcome.Code != "handed_back" {
				continue
			}
			back++
			if s.outcome.Cost != machine.Unsent || s.outcome.After < last {
				t.Errorf("want it unsent and after %v, got %+v", last, s.outcome)
			}
			last = s.outcome.After
		}
		if back == 0 || last < 500*time.Millisecond {
			t.Errorf("want items handed back for later and later, got %d, the last for %v", back, last)
		}
		idle(t, l)
	})
}

// Batches that aren't full take a call each, and Limits.Concurrency bounds calls, not items.
func TestCallsAreBoundedAlsoWhereBatchesAreSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		block := make(chan struct{})
		l := loose(t, &scripted{exporter.Limits{Concurrency: 3, Batch: 1000, Timeout: time.Second},
			func(_ context.Context, items []machine.Item) []exporter.Outcome {
				<-block
				return all(exporter.Accepted, items)
			}})
		for i := range 3 {
			if n := l.claimer.room(time.Now()).Items; n != min(1000*(3-i), schedule.MaxClaim) {
				t.Errorf("%d calls in flight: want room for %d, got %d", i, min(1000*(3-i), schedule.MaxClaim), n)
			}
			l.sender.send(t.Context(), claimOf(items("a")))
		}
		if n := l.claimer.room(time.Now()).Items; n != 0 {
			t.Errorf("want no room for a fourth call, got %d", n)
		}
		close(block)
		l.sender.awaitIdle(t.Context())
		synctest.Wait()
		idle(t, l)
	})
}

func TestRateIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := make(chan struct{}, 10000)
		l := loose(t, keyed{&scripted{exporter.Limits{Concurrency: 1000, Batch: 1, Rate: 100, Timeout: time.Second},
			func(_ context.Context, items []machine.Item) []exporter.Outcome {
				calls <- struct{}{}
				return all(exporter.Accepted, items)
			}}})
		start := time.Now()
		for time.Since(start) < 10*time.Second {
			room := l.claimer.room(time.Now())
			if room.Items == 0 {
				await(t.Context(), room.Again, nil, l.flow.Freed)
				continue
			}
			l.sender.send(t.Context(), claimOf(items(make([]string, room.Items)...)))
		}
		l.sender.awaitIdle(t.Context())
		synctest.Wait()
		if n := len(calls); n < 990 || n > 1010 {
			t.Errorf("want 1000 calls in 10 seconds, got %d", n)
		}
	})
}

// A probe that can't be sent, whatever the reason, leaves its turn to the next.
func TestProbeIsNeverForgotten(t *testing.T) {
	probe := func(c claimed) claimed { c.probe = true; return c }
	synctest.Test(t, func(t *testing.T) {
		block := make(chan struct{})
		l := loose(t, keyed{&scripted{exporter.Limits{Concurrency: 20, Batch: 1, Timeout: time.Second},
			func(_ context.Context, items []machine.Item) []exporter.Outcome {
				<-block
				o := all(exporter.Retry, items)
				o[0].Health = exporter.Unreachable
				return o
			}}})
		l.sender.send(t.Context(), claimOf(items("a", "a", "a", "a", "a")))
		trip(l)
		time.Sleep(2 * time.Second)
		for name, c := range map[string]claimed{
			"queue full": claimOf(items("a")),
			"exhausted":  claimOf([]machine.Item{{PastHorizon: true}}),
			"too late":   {items: items("b"), lease: lease{until: time.Now()}},
		} {
			if !l.claimer.room(time.Now()).Probe {
				t.Fatalf("before %s: want a probe", name)
			}
			l.sender.send(t.Context(), probe(c))
			synctest.Wait()
		}
		if !l.claimer.room(time.Now()).Probe {
			t.Fatal("want a probe")
		}
		l.flow.Advance(time.Now())
		l.sender.send(t.Context(), probe(claimOf(items("c"))))
		synctest.Wait()
		if room := l.claimer.room(time.Now()); room.Items != 0 {
			t.Errorf("a probe was sent, and the next may follow at once: %+v", room)
		}
		close(block)
		l.sender.awaitIdle(t.Context())
		synctest.Wait()
		idle(t, l)
	})
}

// Slots never leak, whatever the exporter does.
func TestSlotsNeverLeak(t *testing.T) {
	for _, withKeys := range []bool{false, true} {
		t.Run(fmt.Sprint("keys ", withKeys), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &scripted{exporter.Limits{Concurrency: 8, Batch: 3, Rate: 1000, Timeout: time.Second},
					func(ctx context.Context, items []machine.Item) []exporter.Outcome {
						switch rand.IntN(6) {
						case 0:
							panic("oh")
						case 1:
							return nil
						case 2:
							<-ctx.Done()
						case 3:
							time.Sleep(time.Duration(rand.IntN(50)) * time.Millisecond)
						}
						out := all(exporter.Kind(rand.IntN(7)), items)
						for i := range out {
							out[i].Health = exporter.Health(rand.IntN(5))
						}
						return out
					}}
				var e exporter.Exporter = s
				if withKeys {
					e = keyed{s}
				}
				l := loose(t, e)
				sent, got := 0, 0
				for range 3000 {
					room := l.claimer.room(time.Now())
					if room.Items == 0 {
						await(t.Context(), room.Again, nil, l.flow.Freed)
						continue
					}
					tenants := make([]string, 1+rand.IntN(room.Items))
					for i := range tenants {
						tenants[i] = fmt.Sprint(rand.IntN(4))
					}
					c := claimOf(items(tenants...))
					c.probe = room.Probe
					l.sender.send(t.Context(), c)
					sent += len(tenants)
					if _, calls := l.flow.Held(); calls > 8 || calls < 0 {
						t.Fatalf("%d of 8 slots are taken", calls)
					}
					got += len(settled(l))
				}
				l.sender.stop()
				l.sender.awaitIdle(t.Context())
				synctest.Wait()
				if got += len(settled(l)); got != sent {
					t.Errorf("want an outcome for each of %d items, got %d", sent, got)
				}
				idle(t, l)
			})
		})
	}
}

func TestShutdownLeavesACallBehindThatNeverReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		l := loose(t, &scripted{exporter.Limits{Concurrency: 1, Batch: 1, Timeout: time.Second},
			func(_ context.Context, items []machine.Item) []exporter.Outcome {
				<-release
				return all(exporter.Accepted, items)
			}})
		l.sender.send(t.Context(), claimOf(items("a")))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		l.sender.awaitIdle(ctx)
		if took := time.Since(start); took != time.Minute {
			t.Errorf("want it left behind after a minute, took %v", took)
		}
		close(release)
		synctest.Wait()
	})
}

// Calls that are slow while others are quick lose their slots, but only at a billing provider, which ignores repeats.
func TestSlowCallIsGivenUpOnlyIfItMayBeRepeated(t *testing.T) {
	for _, tt := range []struct{ bills, once bool }{{true, false}, {true, true}, {false, false}} {
		synctest.Test(t, func(t *testing.T) {
			limits := exporter.Limits{Concurrency: 8, Batch: 1, Timeout: 15 * time.Second, Once: tt.once}
			e := keyed{&scripted{limits, func(ctx context.Context, items []machine.Item) []exporter.Outcome {
				takes := 2 * time.Second
				if items[0].TenantKey == "quick" {
					takes = time.Millisecond
				}
				if wait(ctx, takes); ctx.Err() != nil {
					return all(exporter.Retry, items)
				}
				return all(exporter.Accepted, items)
			}}}
			l := loose(t, e)
			if tt.bills {
				l = loose(t, billed{e})
			}
			for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "quick", "h"} {
				l.sender.send(t.Context(), claimOf(items(key)))
				wait(t.Context(), 10*time.Millisecond)
			}
			wait(t.Context(), time.Second)
			l.flow.Advance(time.Now())
			l.sender.awaitIdle(t.Context())
			givenUp := slices.ContainsFunc(settled(l), func(s settlement) bool { return s.outcome.Kind != exporter.Accepted })
			if givenUp != (tt.bills && !tt.once) {
				t.Errorf("%+v: calls were given up: %v", tt, givenUp)
			}
		})
	}
}
