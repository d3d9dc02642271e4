package queue

import (
	"fmt"
	"testing"
)

// A sweep reads the whole table, and keeps the others waiting. So each of ten bulks has about as many ids
// here, and they are short of ids rarely: after half of their places.
func TestBulksShareTheRoom(t *testing.T) {
	const bulks, each, most = 10, 10_000, 10_000
	s := newTurns(most)
	next := map[string]int{} // the first of a key's ids that is still in the table
	look := func() {
		s.sweepBegan()
		for k := range bulks {
			key := fmt.Sprint(k)
			for i := next[key]; i < each; i++ {
				s.add(key, Wake{ID: int64(k*each + i)})
			}
		}
		s.sweepEnded()
	}
	look()
	for _, turn := range s.keys {
		if n := len(turn.wakes); n < most/bulks/2 {
			t.Errorf("key %s has %d of %d places", turn.key, n, most)
		}
	}
	sweeps := 0
	for taken := 0; taken < bulks*each; {
		if s.short {
			look()
			sweeps++
		}
		some := s.take(50, roomy)
		if len(some) == 0 {
			t.Fatalf("it ran dry after %d ids", taken)
		}
		taken += len(some)
		for _, w := range some {
			next[fmt.Sprint(w.ID/each)]++
		}
	}
	if sweeps > 4*bulks*each/most {
		t.Errorf("%d sweeps for a backlog that is %d times the room", sweeps, bulks*each/most)
	}
}
