package queue

import (
	"container/heap"
	ring "container/list"
	"strings"
	"time"
)

// This file decides whose turn it is. While calls fail, nobody can know whether the provider is down or fails for some
// keys, and the choice doesn't depend on it: A KEY THAT HASN'T FAILED NEVER WAITS FOR ALL THAT HAVE BEEN WAITING LONGER,
// AND A KEY THAT HAS FAILED WAITS FOR ALL OF THEM.

// way is one way to find the key that goes next. The ways alternate, so each has its share of the calls.
type way uint8

const (
	beganLast way = iota // of the untried keys, the one whose oldest item is newest
	worked               // of the keys whose last call worked, the one that has waited longest
	addedLast            // of the untried keys, one of the newest burst of items that has had no such turn
	inOrder              // of all keys, the one that has waited longest
	ways
)

// A call that hangs keeps its slot many times as long as one that works. So while keys fail, those that work get all but
// one in workedShare turns first.
const workedShare = 4

// A round among more than longRound keys takes long, as after a bulk for many customers. So one in newestShare turns then
// goes to the newest burst, also while nothing fails.
const (
	longRound   = 100
	newestShare = 8
)

// IsolateAfter is the number of failures in a row after which a lane holds a key back, and sends it only trials.
const IsolateAfter = 3

// A key's items go oldest first, so a failing key uses up the horizons of only a few. But the fault may be with these
// items. So after every newestEvery failures in a row, the newest is tried.
const newestEvery = 16

// Untried items go before retries. But after retriesAfter successes in a row, each success lets one retry go first, or it
// and its line would wait for as long as a backlog lasts.
const retriesAfter = 4

// Items belong to one burst if each was enqueued within burstGap of the one before. They tend to fail together, so
// addedLast tries only one key of each.
const burstGap = 20 * time.Millisecond

// unkeyed begins the names that Unkeyed returns. No text begins like that.
const unkeyed = "\xff"

// Unkeyed returns the name under which a tenant's items without a key take turns. They may be in flight together.
func Unkeyed(tenant string) string { return unkeyed + tenant }

// IsUnkeyed reports whether name is from Unkeyed.
func IsUnkeyed(name string) bool { return strings.HasPrefix(name, unkeyed) }

// choice has a tenant's keys with due ids, in the order of each way. The tenants themselves are the keys of another.
//
// Invariant: a key in failures is neither in began, added nor working.
type choice struct {
	all     ring.List // of *turn
	working ring.List
	added   ring.List
	began   byFirst
	way     way // the next one
	share   int // counts turns, up to workedShare
	crowded int // counts turns in long rounds, up to newestShare

	newest   int64     // the highest id so far
	enqueued time.Time // when that item was enqueued
	burst    *turn     // the key that stands for its burst in added; nil if none does

	history
}

// history remembers how the calls of keys have ended. Its copies share what they know.
type history struct {
	failures map[string]int      // in a row, of at most turnsBound keys
	works    map[string]struct{} // keys whose last call worked, at most Bound
}

func newHistory() history { return history{failures: map[string]int{}, works: map[string]struct{}{}} }

// places are where a turn is in a choice. They are nil or -1 where it isn't.
type places struct {
	inAll, inWorking, inAdded *ring.Element
	inBegan                   int
}

// join adds a key that begins to wait.
func (c *choice) join(t *turn) {
	t.inAll, t.inBegan = c.all.PushBack(t), -1
	if c.failures[t.key] > 0 {
		return
	}
	heap.Push(&c.began, t)
	if _, ok := c.works[t.key]; ok {
		t.inWorking = c.working.PushBack(t)
	}
}

// grew records that a waiting key has a further id.
func (c *choice) grew(t *turn, w Wake) {
	if t.inBegan >= 0 && w.ID < t.first {
		t.first = w.ID
		heap.Fix(&c.began, t.inBegan)
	}
	if w.ID < c.newest {
		return
	}
	if w.Enqueued.Sub(c.enqueued).Abs() > burstGap {
		c.burst = nil
	}
	c.newest, c.enqueued = w.ID, w.Enqueued
	if t.inBegan < 0 {
		return
	}
	if c.burst != nil {
		c.unlist(c.burst)
	}
	c.unlist(t)
	c.burst, t.inAdded = t, c.added.PushBack(t)
}

// unlist removes a key from added.
func (c *choice) unlist(t *turn) {
	if t.inAdded != nil {
		c.added.Remove(t.inAdded)
		t.inAdded = nil
	}
}

// tried removes a key from the untried ones.
func (c *choice) tried(t *turn) {
	if c.unlist(t); t.inBegan >= 0 {
		heap.Remove(&c.began, t.inBegan)
	}
}

// doubt leaves a key only its place among all keys.
func (c *choice) doubt(t *turn) {
	c.tried(t)
	if t.inWorking != nil {
		c.working.Remove(t.inWorking)
		t.inWorking = nil
	}
}

// leave removes a key that has no ids left.
func (c *choice) leave(t *turn) {
	c.doubt(t)
	c.all.Remove(t.inAll)
}

// served moves a key that has had its turn behind the others.
func (c *choice) served(t *turn) {
	c.tried(t)
	c.all.MoveToBack(t.inAll)
	if t.inWorking != nil {
		c.working.MoveToBack(t.inWorking)
	}
}

// record learns how a call of key has ended.
func (h history) record(key string, failed bool) {
	if !failed {
		delete(h.failures, key)
		if len(h.works) >= Bound {
			clear(h.works)
		}
		h.works[key] = struct{}{}
		return
	}
	delete(h.works, key)
	if len(h.failures) >= turnsBound {
		clear(h.failures)
	}
	h.failures[key]++
}

// called moves a waiting key after one of its calls has ended.
func (c *choice) called(t *turn, failed bool) {
	switch {
	case failed:
		c.doubt(t)
	case t.inWorking == nil:
		t.inWorking = c.working.PushBack(t)
	}
}

// takesNewest reports whether the key's newest id goes next, instead of its oldest. Items without a key have only their
// tenant in common, so after a failure the newest is the least likely to fail too.
func (h history) takesNewest(key string) bool {
	n := h.failures[key]
	return n > 0 && IsUnkeyed(key) || n%newestEvery == IsolateAfter+1
}

// search finds one key after the other, of those that are ready. A key that isn't ready must stay so during the search.
type search struct {
	*choice
	ready                    func(*turn) bool
	passedAll, passedWorking *ring.Element // the keys up to these aren't ready
}

// next returns the key whose turn it is, or nil. While no key has failed, they go in order, but see longRound. A probe
// goes to a key that has failed only if no other waits.
func (s *search) next(probe bool) *turn {
	if !probe && len(s.failures) == 0 && s.all.Len() > longRound {
		s.crowded = (s.crowded + 1) % newestShare
		if s.crowded == 0 && s.added.Len() > 0 {
			if t := s.by(addedLast); t != nil {
				return t
			}
		}
	}
	if !probe && len(s.failures) > 0 {
		if s.share = (s.share + 1) % workedShare; s.share > 0 {
			if t := s.by(worked); t != nil {
				return t
			}
		}
	}
	for i := way(0); i < ways && (probe || len(s.failures) > 0); i++ {
		w := s.way
		s.way = (w + 1) % ways
		if probe && w == inOrder {
			continue
		}
		if t := s.by(w); t != nil {
			return t
		}
	}
	return s.by(inOrder)
}

func (s *search) by(w way) *turn {
	switch w {
	case inOrder:
		return s.first(&s.all, &s.passedAll)
	case worked:
		return s.first(&s.working, &s.passedWorking)
	}
	for len(s.began) > 0 {
		t := s.began[0]
		if w == addedLast && s.added.Len() > 0 {
			t = s.added.Back().Value.(*turn)
		}
		if s.ready(t) {
			return t
		}
		s.tried(t) // a call of it is in flight
	}
	return nil
}

// first returns the first key of l behind passed that is ready, and moves passed up to it.
func (s *search) first(l *ring.List, passed **ring.Element) *turn {
	e := l.Front()
	if *passed != nil {
		e = (*passed).Next()
	}
	for ; e != nil; e = e.Next() {
		if t := e.Value.(*turn); s.ready(t) {
			return t
		}
		*passed = e
	}
	return nil
}

// byFirst is a heap of keys. The one with the highest first id is on top.
type byFirst []*turn

func (h byFirst) Len() int           { return len(h) }
func (h byFirst) Less(i, j int) bool { return h[i].first > h[j].first }
func (h byFirst) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].inBegan, h[j].inBegan = i, j
}
func (h *byFirst) Push(x any) {
	t := x.(*turn)
	t.inBegan = len(*h)
	*h = append(*h, t)
}
func (h *byFirst) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1], t.inBegan = nil, -1
	*h = old[:len(old)-1]
	return t
}
