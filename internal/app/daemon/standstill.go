package daemon

import (
	"sync"
	"time"
)

// standstill knows since when all relays stand by for a slot that none of them reads. It is safe for concurrent use.
type standstill struct {
	mu    sync.Mutex
	first time.Time // of the health checks in a row that have found it so
	lasts bool      // there is more than one: a single one may have met a takeover
}

// note records the result of a health check.
func (s *standstill) note(allStandBy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lasts = allStandBy && !s.first.IsZero()
	switch {
	case !allStandBy:
		s.first = time.Time{}
	case !s.lasts:
		s.first = time.Now()
	}
}

// since returns the zero time unless the standstill has lasted.
func (s *standstill) since() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.lasts {
		return time.Time{}
	}
	return s.first
}
