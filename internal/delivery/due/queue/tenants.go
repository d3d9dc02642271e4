package queue

// tenants decides whose turn it is in two steps: A CHOICE AMONG THE TENANTS, AND THEN ONE AMONG THAT TENANT'S KEYS. So a
// tenant gets no more turns by having more keys. If only keys take turns, all have the tenant "".
//
// A key that several tenants use waits with the tenant of its first id.
//
// Invariant: each tenant in byName has a key.
type tenants struct {
	order  *choice // of the tenants
	byName map[string]*tenant
	ofKeys history
	spare  *choice // of the tenant that left last. With it, a lane's only tenant goes on in the ways where it stopped

	successes int    // in a row; see retriesAfter
	searches  uint64 // the number of the latest one
}

// tenant has the keys of one tenant that have due ids.
type tenant struct {
	turn turn // its place among the tenants
	keys *choice
	ids  int // of all its keys

	searched uint64 // the search for which the next two are valid
	search   search
	done     bool // none of its keys may go
}

func newTenants() tenants {
	return tenants{order: &choice{history: newHistory()}, byName: map[string]*tenant{}, ofKeys: newHistory()}
}

// join adds a key that begins to wait.
func (s *tenants) join(name string, key *turn) {
	t := s.byName[name]
	if t == nil {
		t = &tenant{keys: s.spare}
		s.spare = nil
		if t.keys == nil {
			t.keys = &choice{history: s.ofKeys}
		}
		t.turn = turn{tenant: t, key: name, first: key.first}
		s.byName[name] = t
		s.order.join(&t.turn)
	}
	key.tenant = t
	t.keys.join(key)
}

// grew records that a waiting key has a further id.
func (s *tenants) grew(key *turn, w Wake) {
	key.tenant.keys.grew(key, w)
	s.order.grew(&key.tenant.turn, w)
}

// served moves a key that has had its turn behind the others, and its tenant too. After a probe, neither has a further
// turn before the others, unless the call works.
func (s *tenants) served(key *turn, probe bool) {
	t := key.tenant
	t.keys.served(key)
	s.order.served(&t.turn)
	if probe {
		t.keys.doubt(key)
		s.order.doubt(&t.turn)
	}
}

// leave removes a key that has no ids left, and its tenant if that has no other.
func (s *tenants) leave(key *turn) {
	t := key.tenant
	t.keys.leave(key)
	if t.keys.all.Len() == 0 {
		s.order.leave(&t.turn)
		delete(s.byName, t.turn.key)
		s.spare = t.keys
	}
}

// record learns how a call has ended. waiting is the turn of its key, or nil if that has no due ids.
func (s *tenants) record(name, key string, waiting *turn, failed bool) {
	s.successes++
	if failed {
		s.successes = 0
	}
	s.ofKeys.record(key, failed)
	if waiting != nil {
		waiting.tenant.keys.called(waiting, failed)
	}
	s.order.record(name, failed)
	if t := s.byName[name]; t != nil {
		s.order.called(&t.turn, failed)
	}
}

// tenantSearch is a search through the keys of all tenants.
type tenantSearch struct{ tenants search }

// search begins to look for keys that are ready, of tenants that have room.
func (s *tenants) search(room func(name string) int, ready func(key *turn) bool) *tenantSearch {
	s.searches++
	mayGo := func(place *turn) bool {
		t := place.tenant
		if t.searched != s.searches {
			t.searched = s.searches
			t.search = search{choice: t.keys, ready: ready}
			t.done = place.key != "" && room(place.key) == 0
		}
		return !t.done
	}
	return &tenantSearch{tenants: search{choice: s.order, ready: mayGo}}
}

// next returns the key whose turn it is, or nil.
func (s *tenantSearch) next(probe bool) *turn {
	for {
		place := s.tenants.next(probe)
		if place == nil {
			return nil
		}
		if key := place.tenant.search.next(probe); key != nil {
			return key
		}
		place.tenant.done = true
	}
}
