package queue

import (
	"container/heap"
	"time"
)

// timer is a wake for a later time. index is its place in the heap.
type timer struct {
	Wake
	when  time.Time
	index int
}

// timers is a heap of timers, which can be moved and removed by id. One coarse timer stands for all those that didn't
// fit.
type timers struct {
	heap     timerHeap
	at       map[int64]*timer
	overflow time.Time
}

func newTimers() timers { return timers{at: make(map[int64]*timer)} }

func (t *timers) len() int { return len(t.heap) }

func (t *timers) set(w Wake, when time.Time) {
	if known := t.at[w.ID]; known != nil {
		known.Wake, known.when = w, when
		heap.Fix(&t.heap, known.index)
		return
	}
	added := &timer{Wake: w, when: when}
	t.at[w.ID] = added
	heap.Push(&t.heap, added)
}

func (t *timers) remove(id int64) {
	if known := t.at[id]; known != nil {
		heap.Remove(&t.heap, known.index)
		delete(t.at, id)
	}
}

// removeWhere removes the timers for which gone returns true.
func (t *timers) removeWhere(gone func(*timer) bool) {
	kept := t.heap[:0]
	for _, known := range t.heap {
		if gone(known) {
			delete(t.at, known.ID)
			continue
		}
		known.index = len(kept)
		kept = append(kept, known)
	}
	clear(t.heap[len(kept):])
	t.heap = kept
	heap.Init(&t.heap)
}

// due removes and returns the earliest timer if it is due.
func (t *timers) due(now time.Time) (*timer, bool) {
	if len(t.heap) == 0 || t.heap[0].when.After(now) {
		return nil, false
	}
	first := heap.Pop(&t.heap).(*timer)
	delete(t.at, first.ID)
	return first, true
}

// overflowing records a timer that didn't fit. It keeps only the earliest time, rounded up to a whole second, so that
// any number of them costs at most one sweep a second.
func (t *timers) overflowing(when time.Time) {
	when = when.Add(time.Second - time.Duration(when.Nanosecond()))
	if t.overflow.IsZero() || when.Before(t.overflow) {
		t.overflow = when
	}
}

func (t *timers) overflowDue(now time.Time) bool {
	if t.overflow.IsZero() || t.overflow.After(now) {
		return false
	}
	t.overflow = time.Time{}
	return true
}

func (t *timers) next() time.Time {
	next := t.overflow
	if len(t.heap) > 0 && (next.IsZero() || t.heap[0].when.Before(next)) {
		next = t.heap[0].when
	}
	return next
}

type timerHeap []*timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].when.Before(h[j].when) }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *timerHeap) Push(x any) {
	t := x.(*timer)
	t.index = len(*h)
	*h = append(*h, t)
}
func (h *timerHeap) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return t
}
