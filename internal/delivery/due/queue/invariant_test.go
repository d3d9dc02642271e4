package queue

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// Random steps, held against the invariant: what was put in and not taken out again is in a list, has a timer no
// later than its time, or a sweep is pending now or by its time.
func TestQueueInvariant(t *testing.T) {
	for seed := range uint64(200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 1))
			bound := 1 + r.IntN(8)
			a := New(bound)
			now := time.Now()
			due := map[int64]time.Time{} // what has to be covered, and by when
			check := func(step string) {
				t.Helper()
				for id, when := range due {
					if a.sweepRequested || a.heads.contains(id) || a.ready.contains(id) || a.bulk.contains(id) {
						continue
					}
					if known := a.later.at[id]; known != nil && !known.when.After(when) {
						continue
					}
					if o := a.later.overflow; !o.IsZero() && !o.After(when.Add(time.Second)) {
						continue
					}
					t.Fatalf("seed %d, %s: id %d is lost", seed, step, id)
				}
				if a.ready.len()+a.bulk.len() > bound || a.heads.len() > bound || a.later.len() > bound ||
					len(a.later.at) != a.later.len() || len(a.ready.has) != a.ready.len() {
					t.Fatalf("seed %d, %s: more than %d are kept", seed, step, bound)
				}
				for i, known := range a.later.heap {
					if known.index != i || a.later.at[known.ID] != known || i > 0 && known.when.Before(a.later.heap[(i-1)/2].when) {
						t.Fatalf("seed %d, %s: the heap is broken", seed, step)
					}
				}
			}
			for range 400 {
				id := int64(r.IntN(20))
				when := now.Add(time.Duration(r.IntN(3000)) * time.Millisecond)
				switch step := r.IntN(10); step {
				case 0, 1:
					a.bulk.commit, a.bulk.count = now, step*bulkFrom // 1 is a bulk's wake
					a.Wake(Wake{ID: id, Commit: now})
					due[id] = now
				case 2:
					a.WakeHead(id)
					due[id] = now
				case 3:
					a.WakeAt(id, when)
					due[id] = when
				case 4:
					a.wakeBefore(Wake{ID: id}, when)
					if known, ok := due[id]; !ok || when.Before(known) {
						due[id] = when
					}
				case 5:
					a.requeue(Wake{ID: id}, now)
					if known, ok := due[id]; !ok || now.Add(hiddenFirst).Before(known) {
						due[id] = now.Add(hiddenFirst)
					}
				case 6:
					a.Drop(id)
					delete(due, id)
				case 7:
					for _, w := range a.Take(r.IntN(4), now) {
						delete(due, w.ID)
					}
				case 8:
					now = now.Add(time.Duration(r.IntN(1000)) * time.Millisecond)
				case 9:
					pending, request := a.sweepPending(now)
					if r.IntN(2) == 0 {
						a.RequestSweep()
						request--
					}
					if pending { // it finds what is due, and loads the rest
						_, now := a.sweepPending(now)
						if now == request {
							for id, when := range due {
								a.wakeBefore(Wake{ID: id}, when)
							}
						}
						a.served(request)
					}
				}
				check("after a step")
			}
		})
	}
}
