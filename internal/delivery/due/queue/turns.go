package queue

import (
	"slices"
	"time"
)

// turns holds the due ids of each key, and takes them from one key after the other, so that one customer's bulk keeps
// nobody else waiting. Its tenants say which key is next.
//
// It is bounded. If it is full, a key with fewer ids than its share takes the place of others' latest ones. So every
// key finds room, and each of several bulks gets as much. Ids that don't fit stay in the table, and short says when it
// is time to sweep for them.
type turns struct {
	most int

	tenants
	keys  map[string]*turn
	has   map[int64]struct{}
	takes uint64 // the number of the latest take
	left  bool   // ids of keys without a turn stayed in the table
	sweep uint64 // the number of the latest sweep
	short bool
}

// turn has the due ids of one key. A tenant's place among the tenants is a turn too, without ids.
type turn struct {
	places
	tenant  *tenant
	key     string
	first   int64  // its lowest id, while it is untried
	last    int64  // its highest id so far
	again   []seen // ids that came after a higher one, mostly for another attempt; they go before wakes
	wakes   []seen
	retries []seen // see Wake.Retry
	left    uint64 // the sweep during which ids of the key stayed in the table; 0: none did
	low     int    // the key is short of ids if it has no more than this
	room    int    // how many more ids may be chosen from this key
	asked   uint64 // the take for which room is valid
}

func (t *turn) len() int { return len(t.again) + len(t.wakes) + len(t.retries) }

// pop removes and returns the key's oldest id, or its newest.
func (t *turn) pop(newest bool) (s seen) {
	switch last := len(t.wakes) - 1; {
	case newest && last >= 0:
		s, t.wakes = t.wakes[last], t.wakes[:last]
	case len(t.again) > 0:
		s, t.again = t.again[0], t.again[1:]
	case last >= 0:
		s, t.wakes = t.wakes[0], t.wakes[1:]
	default:
		s = t.popRetry()
	}
	return s
}

func (t *turn) popRetry() seen {
	s := t.retries[0]
	t.retries = t.retries[1:]
	return s
}

// seen is a Wake whose row has been seen. It is small, since there may be many.
type seen struct {
	id     int64
	commit int64 // in Unix nanoseconds; 0 if unknown
	swept  bool
}

func seenOf(w Wake) seen {
	s := seen{id: w.ID, swept: w.Swept}
	if !w.Commit.IsZero() {
		s.commit = w.Commit.UnixNano()
	}
	return s
}

func (s seen) wake() Wake {
	w := Wake{ID: s.id, Swept: s.swept}
	if s.commit != 0 {
		w.Commit = time.Unix(0, s.commit)
	}
	return w
}

func newTurns(most int) *turns {
	s := &turns{most: most, keys: map[string]*turn{}, has: map[int64]struct{}{}, sweep: 1}
	s.tenants = newTenants()
	return s
}

func (s *turns) len() int { return len(s.has) }

// add appends w to the ids of its key. It reports whether w is in turns now.
func (s *turns) add(key string, w Wake) bool {
	if _, ok := s.has[w.ID]; ok {
		return true
	}
	t := s.keys[key]
	switch {
	case t != nil && t.left == s.sweep: // earlier ones stayed in the table
		return false
	case len(s.has) < s.most || s.makeRoom(t) || t == nil && s.makeRoomForTenant(w.Tenant):
	case t == nil:
		s.left = true
		return false
	default:
		t.stay(s.sweep)
		return false
	}
	if t == nil {
		t = &turn{key: key, first: w.ID, last: w.ID - 1}
		s.keys[key] = t
		s.join(w.Tenant, t)
	}
	s.grew(t, w)
	switch {
	case w.Retry:
		t.retries = append(t.retries, seenOf(w))
	case w.ID > t.last:
		t.wakes, t.last = append(t.wakes, seenOf(w)), w.ID
	default:
		t.again = append(t.again, seenOf(w))
	}
	s.has[w.ID] = struct{}{}
	t.tenant.ids++
	return true
}

// stay records that further ids of the key stay in the table.
func (t *turn) stay(sweep uint64) { t.left, t.low = sweep, t.len()/2 }

// makeRoom removes the latest ids of the key that has most, unless t has its share of the room. t is nil for a new key.
// makeRoom reports whether there is room now.
func (s *turns) makeRoom(t *turn) bool {
	have, keys := 0, len(s.keys)
	if t == nil {
		keys++
	} else {
		have = t.len()
	}
	share := s.most / keys
	if have >= share {
		return false
	}
	longest := &turn{}
	for _, other := range s.keys {
		if other.len() > longest.len() {
			longest = other
		}
	}
	keep := max(share, longest.len()/2)
	if keep >= longest.len() {
		return false
	}
	all := slices.Concat(longest.again, longest.wakes, longest.retries)
	s.forget(longest, all[keep:]...)
	longest.again, longest.wakes, longest.last = nil, all[:keep], all[keep-1].id
	longest.retries = nil
	longest.stay(s.sweep)
	return true
}

// makeRoomForTenant is makeRoom for a new key, if there are so many keys that each has its share with one id. Unless its
// tenant has its share too, it removes the last keys of the tenant that has most ids.
func (s *turns) makeRoomForTenant(name string) bool {
	have, tenants := 0, len(s.byName)+1
	if t := s.byName[name]; t != nil {
		have, tenants = t.ids, len(s.byName)
	}
	share := s.most / tenants
	if have >= share {
		return false
	}
	largest := &tenant{}
	for _, other := range s.byName {
		if other.ids > largest.ids {
			largest = other
		}
	}
	for keep := max(share, largest.ids-1-largest.ids/yieldedPart); largest.ids > keep; {
		t := largest.keys.all.Back().Value.(*turn)
		s.forget(t, slices.Concat(t.again, t.wakes, t.retries)...)
		delete(s.keys, t.key)
		s.leave(t)
		s.left = true
	}
	return len(s.has) < s.most
}

// A tenant that has to make room gives up one in yieldedPart of its ids. With half, it would be short of ids at once.
const yieldedPart = 8

// forget removes ids that their key has given up.
func (s *turns) forget(t *turn, ids ...seen) {
	for _, w := range ids {
		delete(s.has, w.id)
	}
	t.tenant.ids -= len(ids)
}

// take removes and returns up to n wakes: one of each tenant in turn, and of no key more than room returns.
func (s *turns) take(n int, room func(key string) int) []Wake { return s.choose(n, false, room) }

// choose is take. If probe is set, a chosen key has no further turn before the others, unless its call works.
func (s *turns) choose(n int, probe bool, room func(key string) int) (out []Wake) {
	s.takes++
	retriesWait := false
	retriesGo := false // no untried item is ready
	earned := func() bool { return !probe && s.successes >= retriesAfter }
	ready := func(t *turn) bool {
		if !retriesGo && !earned() && t.len() > 0 && t.len() == len(t.retries) {
			retriesWait = true
			return false
		}
		if t.len() > 0 && t.asked != s.takes {
			t.asked, t.room = s.takes, room(t.key)
		}
		return t.len() > 0 && t.room > 0
	}
	keys := s.search(room, ready)
	for len(out) < n {
		t := keys.next(probe)
		if t == nil && retriesWait && !retriesGo {
			retriesGo = true
			keys = s.search(room, ready)
			continue
		}
		if t == nil {
			break
		}
		var w seen
		if earned() && len(t.retries) > 0 {
			s.successes = retriesAfter - 1
			w = t.popRetry()
		} else {
			w = t.pop(s.ofKeys.takesNewest(t.key) || probe && IsUnkeyed(t.key))
		}
		out = append(out, w.wake())
		s.forget(t, w)
		t.room--
		s.short = s.short || t.left > 0 && t.len() <= t.low || s.left && len(s.has) <= s.most/2
		s.served(t, probe)
		s.tidy(t)
	}
	return out
}

// tidy removes a key that has no ids left, neither here nor in the table.
func (s *turns) tidy(t *turn) {
	if t.len() == 0 && t.left == 0 {
		delete(s.keys, t.key)
		s.leave(t)
	}
}

// sweepBegan records that a sweep of the whole table begins.
func (s *turns) sweepBegan() {
	s.sweep++
	s.left, s.short = false, false
}

// sweepEnded records that the sweep is complete. A key of which it left no ids in the table has none there.
func (s *turns) sweepEnded() {
	s.short = s.left && len(s.has) <= s.most/2
	for _, t := range s.keys {
		if t.left < s.sweep {
			t.left = 0
		}
		s.short = s.short || t.left > 0 && t.len() <= t.low
		s.tidy(t)
	}
}
