package daemon

import (
	"cmp"
	"time"
)

// standstill knows since when all relays stand by for a slot that none of them reads.
type standstill struct {
	first time.Time         // of the health checks in a row that have found it so
	since latest[time.Time] // the same once there is more than one: a single one may have met a takeover
}

// note records the result of a health check.
func (s *standstill) note(allStandBy bool) {
	if allStandBy {
		s.since.set(s.first)
		s.first = cmp.Or(s.first, time.Now())
	} else {
		s.first = time.Time{}
		s.since.set(s.first)
	}
}
