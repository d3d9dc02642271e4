package queue

import "time"

// bulkFrom is how many wakes of one transaction aren't bulk.
const bulkFrom = 100

// bulk has the wakes of large transactions, so that those of small ones neither wait for all of them, nor are crowded
// out. Later wakes overtake it in every other Take, so neither side starves.
type bulk struct {
	list
	commit time.Time // of the latest transaction
	count  int       // of its wakes
	waited bool      // later wakes went first in the last Take
}

// includes counts a wake, and reports whether it is bulk.
func (b *bulk) includes(w Wake) bool {
	if w.Commit.IsZero() {
		return false
	}
	if !w.Commit.Equal(b.commit) {
		b.commit, b.count = w.Commit, 0
	}
	b.count++
	return b.count > bulkFrom
}

// goesFirst reports whether the next Take begins with the bulk, and not with others. A bulk never overtakes the first
// wakes of its own transaction.
func (b *bulk) goesFirst(others *list) bool {
	if b.len() == 0 || others.len() == 0 || others.wakes[0].Commit.Equal(b.wakes[0].Commit) {
		return false
	}
	b.waited = !b.waited
	return !b.waited
}
