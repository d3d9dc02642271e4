package queue

import (
	"slices"
	"testing"
	"time"
)

// commit wakes the ids from first to last, as one transaction.
func commit(q *Queue, first, last int64) {
	for id := first; id <= last; id++ {
		q.Wake(Wake{ID: id, Commit: time.Unix(first, 0)})
	}
}

func takeIDs(q *Queue, n int) (ids []int64) {
	for _, w := range q.Take(n, time.Now()) {
		ids = append(ids, w.ID)
	}
	return ids
}

func TestBulkCrowdsNobodyOut(t *testing.T) {
	q := New(Bound)
	commit(q, 1, 30_000)
	commit(q, 30_001, 30_001)
	if ready, _, sweeping := q.Depth(); ready != Bound || !sweeping {
		t.Errorf("want a full queue and a sweep for the rest, got %d, %v", ready, sweeping)
	}
	if at := slices.Index(takeIDs(q, 1000), 30_001); at != bulkFrom {
		t.Errorf("the item behind the bulk is at %d, want %d", at, bulkFrom)
	}
}

func TestBulkKeepsItsOrderAndItsShare(t *testing.T) {
	q := New(Bound)
	commit(q, 1, 1000)
	var bulk []int64
	for i := range int64(400) { // other wakes never run out
		commit(q, 2000+i, 2000+i)
		if id := takeIDs(q, 1)[0]; id <= 1000 {
			bulk = append(bulk, id)
		}
	}
	if want := bulkFrom + (400-bulkFrom)/2; len(bulk) != want || !slices.IsSorted(bulk) {
		t.Errorf("want %d of the bulk, in order, got %d: %v", want, len(bulk), bulk)
	}
}
