package queue

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func ids(wakes []Wake) []int64 {
	out := make([]int64, len(wakes))
	for i, w := range wakes {
		out[i] = w.ID
	}
	return out
}

func wantIDs(t *testing.T, got []Wake, want ...int64) {
	t.Helper()
	if fmt.Sprint(ids(got)) != fmt.Sprint(want) {
		t.Errorf("want wakes %v, got %v", want, ids(got))
	}
}

func TestQueueKeepsAnIDOnce(t *testing.T) {
	a := New(10)
	now := time.Now()
	a.Wake(Wake{ID: 1})
	a.Wake(Wake{ID: 2})
	a.Wake(Wake{ID: 1})
	wantIDs(t, a.Take(10, now), 1, 2)
	wantIDs(t, a.Take(10, now))
	a.Wake(Wake{ID: 1})
	wantIDs(t, a.Take(10, now), 1)
}

func TestQueueTakesHeadsFirst(t *testing.T) {
	a := New(10)
	for id := range int64(5) {
		a.Wake(Wake{ID: id})
	}
	a.WakeHead(9)
	wantIDs(t, a.Take(2, time.Now()), 9, 0)
}

func TestQueueOwesASweepForWhatDoesNotFit(t *testing.T) {
	a := New(2)
	for id := range int64(1000) {
		a.Wake(Wake{ID: id})
	}
	if ready, _, pending := a.Depth(); ready != 2 || !pending {
		t.Errorf("want 2 ready and a sweep pending, got %d, %v", ready, pending)
	}
	pending, first := a.sweepPending(time.Now())
	if !pending {
		t.Fatal("no sweep is pending")
	}
	a.RequestSweep() // while the first is under way
	a.served(first)
	if pending, _ := a.sweepPending(time.Now()); !pending {
		t.Error("a sweep that began before the request has served it")
	}
	_, second := a.sweepPending(time.Now())
	a.served(second)
	if pending, _ := a.sweepPending(time.Now()); pending {
		t.Error("the sweep is still pending after it was made")
	}
}

func TestQueueTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		in := func(d time.Duration) time.Time { return start.Add(d) }
		a := New(10)
		a.WakeAt(1, in(time.Minute))
		a.WakeAt(2, in(time.Second))
		a.WakeAt(3, in(2*time.Second))
		a.WakeAt(3, in(3*time.Second)) // the log moves it
		a.WakeAt(4, in(2*time.Second))
		a.Drop(4)
		a.wakeBefore(Wake{ID: 1}, in(time.Hour)) // a query that is out of date doesn't
		if next := a.Next(time.Now()); !next.Equal(in(time.Second)) {
			t.Errorf("want the next timer after 1s, got %v", next.Sub(start))
		}
		for _, step := range []struct {
			at   time.Duration
			want []int64
		}{{0, nil}, {time.Second, []int64{2}}, {2 * time.Second, nil}, {3 * time.Second, []int64{3}}, {time.Minute, []int64{1}}, {time.Hour, nil}} {
			time.Sleep(time.Until(in(step.at)))
			wantIDs(t, a.Take(10, time.Now()), step.want...)
		}
	})
}

// A waiting lane gets a signal only for items that are due before it would check the queue anyway.
func TestQueueRings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rung := func(a *Queue) bool {
			select {
			case <-a.Signal:
				return true
			default:
				return false
			}
		}
		a := New(10)
		now := time.Now()
		if next := a.Next(now); !next.Equal(now.Add(checkAnyway)) {
			t.Errorf("without timers: want a check after %v, got %v", checkAnyway, next.Sub(now))
		}
		a.WakeAt(1, now.Add(2*checkAnyway)) // a lease
		if rung(a) {
			t.Error("rang for what is due after the next look")
		}
		a.WakeAt(2, now.Add(time.Second))
		if !rung(a) {
			t.Error("did not ring for what is due before the next look")
		}
		if next := a.Next(now); !next.Equal(now.Add(time.Second)) {
			t.Errorf("want a check after 1s, got %v", next.Sub(now))
		}
		a.wakeBefore(Wake{ID: 3}, now.Add(2*time.Second))
		if rung(a) {
			t.Error("rang for what is due after the next look")
		}
		time.Sleep(time.Second)
		wantIDs(t, a.Take(10, time.Now()), 2)
		if next := a.Next(time.Now()); !next.Equal(now.Add(2 * time.Second)) {
			t.Errorf("want a check after 2s, got %v", next.Sub(now))
		}
	})
}

// A wake may come before its row is visible. Dropping it would leave the item to a sweep.
func TestQueueLooksAgainLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(10)
		w := Wake{ID: 7, Commit: time.Now()}
		var waits []time.Duration
		for range 13 {
			start := time.Now()
			a.requeue(w, start)
			time.Sleep(time.Until(a.Next(time.Now())))
			waits = append(waits, time.Since(start))
			got := a.Take(10, time.Now())
			wantIDs(t, got, 7)
			if !got[0].Commit.Equal(w.Commit) {
				t.Error("the time of the commit was forgotten")
			}
			w = got[0]
		}
		if waits[0] != hiddenFirst || waits[1] != 2*hiddenFirst || waits[12] != hiddenLongest {
			t.Errorf("want waits from %v to %v, got %v", hiddenFirst, hiddenLongest, waits)
		}
		if _, later, _ := a.Depth(); later != 0 {
			t.Errorf("want nothing left, got %d timers", later)
		}
	})
}

// However many timers don't fit, and however soon they fire, they cost a sweep a second.
func TestQueueCoarseTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(1)
		sweeps := 0
		start := time.Now()
		for time.Since(start) < 10*time.Second {
			for id := range int64(50) {
				a.requeue(Wake{ID: id}, time.Now())
			}
			a.Take(50, time.Now())
			if pending, request := a.sweepPending(time.Now()); pending {
				sweeps++
				a.served(request)
			}
			time.Sleep(time.Millisecond)
		}
		if sweeps < 9 || sweeps > 11 {
			t.Errorf("want a sweep a second for 10 seconds, got %d", sweeps)
		}
	})
}

func TestQueueLearnsWhatIsDueSoonest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		a := New(3)
		for id := range int64(3) {
			a.WakeAt(100+id, start.Add(time.Hour)) // full of what is far away
		}
		a.load([]timer{
			{ID: 1, when: start.Add(time.Second)},
			{ID: 2, when: start.Add(2 * time.Second)},
			{ID: 3, when: start.Add(3 * time.Second)},
		}, true, start)
		if _, later, _ := a.Depth(); later != 3 {
			t.Errorf("want 3 timers, got %d", later)
		}
		time.Sleep(3 * time.Second)
		wantIDs(t, a.Take(9, time.Now()), 1, 2, 3)
		time.Sleep(time.Second)
		if pending, _ := a.sweepPending(time.Now()); !pending {
			t.Error("nothing makes up for the timers that gave way")
		}
	})
}

// A row that was looked for in vain before a sweep, and that the sweep didn't find either, was deleted. One that was
// looked for since may only be hidden still.
func TestQueueForgetsWhatIsGone(t *testing.T) {
	for _, ready := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a := New(9)
			a.requeue(Wake{ID: 1}, time.Now())
			a.requeue(Wake{ID: 2}, time.Now())
			time.Sleep(time.Millisecond)
			if ready { // their timers have fired
				a.promote(time.Now())
			}
			asked := time.Now()
			a.requeue(Wake{ID: 3}, asked)
			a.load([]timer{{ID: 2, when: time.Now()}}, false, asked)
			time.Sleep(time.Second)
			wantIDs(t, a.Take(9, time.Now()), 2, 3)
		})
	}
}

func TestQueueClear(t *testing.T) {
	a := New(9)
	a.Wake(Wake{ID: 1})
	a.WakeHead(2)
	a.WakeAt(3, time.Now())
	a.Reset()
	wantIDs(t, a.Take(9, time.Now().Add(time.Hour)))
}

// A query's result is out of date for items that were settled meanwhile.
func TestQueueKeepsNoTimerOfWhatCameToRest(t *testing.T) {
	a := New(10)
	a.LookupBegan()
	a.WakeAt(1, time.Now().Add(time.Minute))
	a.Drop(1)
	a.wakeBefore(Wake{ID: 1}, time.Now().Add(time.Minute))
	a.load([]timer{{ID: 1, when: time.Now()}, {ID: 2, when: time.Now().Add(time.Hour)}}, false, time.Time{})
	a.LookedUp()
	if _, later, _ := a.Depth(); later != 1 {
		t.Errorf("want a timer for 2 alone, got %d", later)
	}
	a.wakeBefore(Wake{ID: 1}, time.Now().Add(time.Minute))
	if _, later, _ := a.Depth(); later != 2 {
		t.Errorf("a later query was not believed: %d timers", later)
	}
}

// A sweep's end sets no timer for an item that waits for its turn: it would be claimed a second time.
func TestQueueSetsNoTimerForAnItemWithATurn(t *testing.T) {
	q, now := New(3), time.Now()
	q.Turn("key", Wake{ID: 1})
	q.load([]timer{{ID: 1, when: now}, {ID: 2, when: now}}, false, now)
	wantIDs(t, q.Take(9, now), 2)
	wantIDs(t, q.Choose(9, func(string) int { return 9 }), 1)
}
