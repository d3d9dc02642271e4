package relay

import (
	"slices"
	"sync"
	"time"
)

// sweptPages remembers what the latest sweeps of a backlog have claimed. They run ahead of the stream, where the insert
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

// add remembers the items of a claim that has committed.
func (s *sweptPages) add(c *claimed) {
	if c.swept < sweptLeast {
		return
	}
	p := sweptPage{make([]int64, len(c.items)), c.items[0].ClaimedAt}
	for i := range c.items {
		p.ids[i] = c.items[i].ID
	}
	slices.Sort(p.ids)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pages = append(s.pages[max(0, len(s.pages)+1-sweptMost):], p)
}

// has reports whether an item was claimed after its insert had committed. After a restore, other items get the same ids.
func (s *sweptPages) has(id int64, commit time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.pages {
		if p := &s.pages[i]; id <= p.ids[len(p.ids)-1] && id >= p.ids[0] && commit.Before(p.claimed) {
			if _, found := slices.BinarySearch(p.ids, id); found {
				return true
			}
		}
	}
	return false
}
