package queue

import (
	"slices"
	"time"
)

// list is a queue of items to look at (wakes), each of them at most once.
type list struct {
	wakes []Wake
	has   map[int64]bool // true if only its insert has woken the item
}

// Wake is the id of an item that may be due.
type Wake struct {
	ID          int64
	Commit      time.Time     // of its transaction, by the server's clock; zero if unknown
	firstMiss   time.Time     // when a claim first missed it; zero if none has
	missBackoff time.Duration // the pause after the last miss
	Enqueued    time.Time     // when its item was inserted, for Queue.Turn; zero if unknown
	Tenant      string        // whose turns its key shares in Queue.Turn, as Unkeyed names it; "" if only keys take turns
	Retry       bool          // some relay has sent it before, so in Queue.Turn it goes after untried items: see retriesAfter
	Swept       bool          // a sweep found it
	Inserted    bool          // it is for the item's insert, in the stream
}

func newList() list { return list{has: make(map[int64]bool)} }

func (l *list) len() int { return len(l.wakes) }

func (l *list) contains(id int64) bool {
	_, ok := l.has[id]
	return ok
}

// push appends w.
func (l *list) push(w Wake) {
	l.has[w.ID] = w.Inserted
	l.wakes = append(l.wakes, w)
}

// dropLast removes the latest wake.
func (l *list) dropLast() {
	last := len(l.wakes) - 1
	delete(l.has, l.wakes[last].ID)
	l.wakes = l.wakes[:last]
}

// removeWhere removes the wakes for which gone returns true.
func (l *list) removeWhere(gone func(*Wake) bool) {
	l.wakes = slices.DeleteFunc(l.wakes, func(w Wake) bool {
		if gone(&w) {
			delete(l.has, w.ID)
			return true
		}
		return false
	})
}

// pop removes up to n wakes from the front and returns them.
func (l *list) pop(n int) []Wake {
	out := append([]Wake(nil), l.wakes[:min(n, len(l.wakes))]...)
	l.wakes = l.wakes[len(out):]
	for _, w := range out {
		delete(l.has, w.ID)
	}
	return out
}
