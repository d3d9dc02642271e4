package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// However many keys fail, and in whatever order their ids become known, a newer key is among the next few.
func TestNewerKeyPassesFailingOnes(t *testing.T) {
	const failing, good = 10_000, 50_000
	for name, choose := range map[string]func(*Queue) []Wake{
		"breaker open":   func(q *Queue) []Wake { return q.ChooseNewest(1, roomy) },
		"breaker closed": func(q *Queue) []Wake { return q.Choose(1, roomy) },
	} {
		t.Run(name, func(t *testing.T) {
			q := New(Bound)
			q.Tried("", "0", true)
			q.Turn("good", Wake{ID: good})
			for _, i := range rand.Perm(failing) {
				q.Turn(fmt.Sprint(i), Wake{ID: int64(1 + i)})
			}
			for i := range failing { // they keep enqueuing
				q.Turn(fmt.Sprint(i), Wake{ID: int64(good + 1 + i)})
			}
			for range ways {
				if choose(q)[0].ID == good {
					return
				}
			}
			t.Errorf("the good key isn't among the first %d", ways)
		})
	}
}

// New failing keys keep coming in bursts, far more of them than there are probes.
func TestKeyAmongBurstsOfFailingOnes(t *testing.T) {
	q, id, now := New(Bound), int64(0), time.Now()
	burst := func(name string, keys int) {
		now = now.Add(100 * time.Millisecond)
		for range keys {
			id++
			q.Turn(fmt.Sprint(name, id), Wake{ID: id, Enqueued: now})
		}
	}
	burst("bad", 1000)
	burst("good", 1)
	good := id
	for range 3 {
		burst("bad", 100)
		for range 3 {
			if q.ChooseNewest(1, roomy)[0].ID == good {
				return
			}
		}
	}
	t.Error("the good key isn't probed")
}

// No key is probed twice before each waiting one was probed once.
func TestProbesGoRound(t *testing.T) {
	const keys, each = 50, 3
	q := New(Bound)
	key := func(id int64) string { return fmt.Sprint(id % keys) }
	for id := range int64(keys * each) {
		q.Tried("", key(id), id%4 == 0) // most have worked before
		q.Turn(key(id), Wake{ID: id})
	}
	for round := range 2 * each {
		probed := map[string]bool{}
		for range keys {
			w := q.ChooseNewest(1, roomy)[0]
			if probed[key(w.ID)] {
				t.Fatalf("round %d: key %s is probed twice, after %d keys", round, key(w.ID), len(probed))
			}
			probed[key(w.ID)] = true
			q.Tried("", key(w.ID), true)
			q.Turn(key(w.ID), w)
		}
	}
}

// Items without a key may fail one by one. Probes take the newest first, and those that have failed last.
func TestUnkeyedItemsGoNewestFirstAfterAFailure(t *testing.T) {
	q := New(Bound)
	for id := range int64(4) {
		q.Turn(Unkeyed("t"), Wake{ID: id})
	}
	var order []int64
	for range 6 {
		w := q.ChooseNewest(1, roomy)[0]
		order = append(order, w.ID)
		q.Tried("", Unkeyed("t"), true)
		q.Turn(Unkeyed("t"), w)
	}
	if want := []int64{3, 2, 1, 0, 3, 2}; !slices.Equal(order, want) {
		t.Errorf("want %v, got %v", want, order)
	}
}

// Keys that work keep most of the calls, however many untried keys wait beside them. Those aren't left out either.
func TestWorkingKeysKeepMostTurns(t *testing.T) {
	const untried, turns = 1000, 160
	q := New(Bound)
	q.Tried("", "bad", true)
	q.Tried("", "good", false)
	for id := range int64(untried) {
		q.Turn(fmt.Sprint(id), Wake{ID: id})
		q.Turn("good", Wake{ID: untried + id})
	}
	good := 0
	for range turns {
		if q.Choose(1, roomy)[0].ID >= untried {
			good++
		}
	}
	if good < turns*3/4 || good > turns*7/8 {
		t.Errorf("the key that works has %d of %d turns", good, turns)
	}
}

// A new item doesn't wait for a turn of each key in a bulk. However many such items come, the bulk keeps its order and
// most of the turns.
func TestNewItemPassesABulkOfManyKeys(t *testing.T) {
	const bulk = 2000
	s := newTurns(turnsBound)
	enqueued := time.Unix(1e9, 0)
	for id := range int64(bulk) {
		s.add(fmt.Sprint("key", id), Wake{ID: id, Enqueued: enqueued})
	}
	newest := int64(bulk)
	var oldest int64
	for range 50 {
		for range 10 {
			newest++
			enqueued = enqueued.Add(time.Second)
			s.add(fmt.Sprint("key", newest), Wake{ID: newest, Enqueued: enqueued})
		}
		want := []int64{}
		for range 7 {
			want = append(want, oldest)
			oldest++
		}
		want = append(want, newest)
		if got := idsOf(s.take(8, roomy)); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
}
