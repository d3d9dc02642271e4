package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func idsOf(wakes []Wake) []int64 {
	ids := make([]int64, len(wakes))
	for i, w := range wakes {
		ids[i] = w.ID
	}
	return ids
}

func roomy(string) int { return 1 << 20 }

// Each key has its turn, its ids keep their order, and who comes late waits for one round at most.
func TestTurns(t *testing.T) {
	s := newTurns(100)
	for id := range int64(10) {
		s.add("bulk", Wake{ID: id})
	}
	s.add("bulk", Wake{ID: 0}) // again
	s.add("a", Wake{ID: 20})
	s.add("b", Wake{ID: 30})
	if got := idsOf(s.take(4, roomy)); !slices.Equal(got, []int64{0, 20, 30, 1}) {
		t.Errorf("got %v", got)
	}
	s.add("c", Wake{ID: 40})
	if got := idsOf(s.take(2, roomy)); !slices.Contains(got, 40) {
		t.Errorf("c waits for longer than a round: got %v", got)
	}
	room := func(key string) int { return map[string]int{"bulk": 2}[key] }
	s.add("d", Wake{ID: 50})
	if got := idsOf(s.take(9, room)); !slices.Equal(got, []int64{3, 4}) {
		t.Errorf("with room for two of the bulk: got %v", got)
	}
	if got := idsOf(s.take(9, roomy)); len(got) != 6 || s.len() != 0 || len(s.keys) != 0 || len(s.byName) != 0 {
		t.Errorf("want the rest and nothing left, got %v, %d ids, %d keys", got, s.len(), len(s.keys))
	}
}

// A bulk makes room for those who have nothing here yet, and what was left in the table is looked for before
// the key runs dry.
func TestTurnsLeaveRoom(t *testing.T) {
	s := newTurns(100)
	for id := range int64(1000) {
		s.add("bulk", Wake{ID: id})
	}
	if n := s.len(); n != 100 || s.short {
		t.Fatalf("the bulk has %d of 100 places, short %v", n, s.short)
	}
	for i := range int64(20) {
		if !s.add(fmt.Sprint(i), Wake{ID: 2000 + i}) {
			t.Fatalf("no room for customer %d", i)
		}
	}
	if n := s.len(); n > 100 {
		t.Fatalf("%d ids in 100 places", n)
	}
	for !s.short {
		if len(s.take(1, roomy)) == 0 {
			t.Fatal("it ran dry, and nobody looks for the rest")
		}
	}
	s.sweepBegan()
	s.sweepEnded()
	if s.take(100, roomy); s.short || s.len() > 0 || len(s.keys) > 0 {
		t.Errorf("nothing is left, and it is short %v, has %d ids, %d keys", s.short, s.len(), len(s.keys))
	}
}

// Whatever comes in whatever order: what was taken in comes out once, its key's in order, and what wasn't is looked
// for.
func TestTurnsLoseNothing(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := newTurns(1 + random.IntN(30))
		table := map[int64]string{} // what is due
		for id := range int64(200) {
			table[id] = fmt.Sprint(random.IntN(1 + random.IntN(50)))
		}
		look := func() {
			s.sweepBegan()
			for id := range int64(200) {
				if key, due := table[id]; due {
					s.add(key, Wake{ID: id})
				}
			}
			s.sweepEnded()
		}
		look()
		for steps := 0; len(table) > 0; steps++ {
			if steps > 5000 {
				t.Fatalf("seed %d: %d are never taken", seed, len(table))
			}
			if s.short {
				look()
			}
			last := map[string]int64{}
			for _, w := range s.take(1+random.IntN(5), func(string) int { return random.IntN(3) }) {
				key, due := table[w.ID]
				if before, ok := last[key]; !due || ok && before > w.ID {
					t.Fatalf("seed %d: %d of key %s after %d, due %v", seed, w.ID, key, before, due)
				}
				last[key] = w.ID
				delete(table, w.ID)
			}
			if s.len() > s.most {
				t.Fatalf("seed %d: %d ids, bound %d", seed, s.len(), s.most)
			}
		}
	}
}

func TestUntriedItemsGoBeforeRetries(t *testing.T) {
	q := New(Bound)
	q.Turn("key", Wake{ID: 0, Retry: true})
	q.Turn(Unkeyed("t"), Wake{ID: 1, Retry: true})
	q.Turn(Unkeyed("t"), Wake{ID: 2})
	if got := q.Choose(3, roomy); len(got) != 3 || got[0].ID != 2 {
		t.Errorf("the order is %+v", got)
	}
}
