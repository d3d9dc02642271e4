package queue

import (
	"testing"
	"time"
)

// A wake from the stream gets one more claim at once. After that, and for all others, a look-up decides.
func TestAgainIsForTheFirstMiss(t *testing.T) {
	q, now := New(10), time.Now()
	missed := map[int64]Wake{1: {ID: 1, Commit: now}, 2: {ID: 2, Swept: true}}
	if n := q.Again(missed, now); n != 1 || len(missed) != 1 || missed[2].ID != 2 {
		t.Fatalf("took %d, and left %v; want only the swept item left", n, missed)
	}
	next := q.Take(10, now)
	if len(next) != 1 || next[0].ID != 1 {
		t.Fatalf("the next claim gets %v, want item 1", next)
	}
	if n := q.Again(map[int64]Wake{1: next[0]}, now); n != 0 {
		t.Error("it was put back again without a look-up")
	}
}
