package relay

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/relay/schedule"
)

// sweptPages remembers what the latest sweeps of a backlog have claimed. They run ahead of the wakes, and the insert
// of each such item would cost a claim and a look-up that find nothing to do. That insert needs no wake: the stream has
// the claim behind it, and all later changes.
type sweptPages struct {
	mu    sync.Mutex
	pages []sweptPage
}

type sweptPage struct {
	ids     []int64   // ascending
	claimed time.Time // by the database's clock
}

// These are the limits of sweptPages.
const (
	sweptLeast = 100 // items in a page that is worth remembering
	sweptMost  = 64  // pages
)

// add remembers the items of a claim that has committed, and removes the wakes that their inserts have left in queue.
func (s *sweptPages) add(c *claimed, queue *schedule.Queue) {
	if c.swept < sweptLeast {
		return
	}
	p := sweptPage{make([]int64, len(c.items)), c.items[0].ClaimedAt}
	for i := range c.items {
		p.ids[i] = c.items[i].ID
	}
	slices.Sort(p.ids)
	s.mu.Lock()
	s.pages = append(s.pages[max(0, len(s.pages)+1-sweptMost):], p)
	s.mu.Unlock()
	queue.Overtake(p.has)
}

// has reports whether any page has an item.
func (s *sweptPages) has(id int64, commit time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.pages {
		if s.pages[i].has(id, commit) {
			return true
		}
	}
	return false
}

// has reports whether an item was claimed after its insert had committed. After a restore, other items get the same ids.
func (p *sweptPage) has(id int64, commit time.Time) (found bool) {
	if id <= p.ids[len(p.ids)-1] && id >= p.ids[0] && commit.Before(p.claimed) {
		_, found = slices.BinarySearch(p.ids, id)
	}
	return found
}
