package takeover

import "time"

const (
	// deadAfter is how long a relay must be without a session to count as dead. A living one connects again sooner: it runs
	// a statement at least once a second, and retries several times a second.
	deadAfter = 2 * time.Second
	// reconnectWithin is how long all relays get to connect again after the watching relay has lost its own connection, as
	// at a restart of Postgres.
	reconnectWithin = 4 * time.Second
)

// absences decides, from one check after the other, which relays are dead. It does no I/O.
type absences struct {
	since       map[int64]time.Time // by the relay's start in Unix microseconds: the first check that found no session
	outOfTouch  bool                // no check has worked since lostContact
	reconnected time.Time           // the first check that worked after lostContact
}

// any reports whether the last check has found a relay without a session.
func (a *absences) any() bool { return len(a.since) > 0 }

// forget discards what the checks have found.
func (a *absences) forget() { a.since = nil }

// lostContact records that the watching relay has lost its connection.
func (a *absences) lostContact() {
	a.forget()
	a.outOfTouch = true
}

// see records the relays that a check has found at now, and returns those that are dead.
func (a *absences) see(relays []Relay, now time.Time) (dead []Relay) {
	if a.outOfTouch {
		a.outOfTouch = false
		a.reconnected = now
	}
	absent := map[int64]time.Time{}
	for _, r := range relays {
		if !r.LockIsFree {
			continue
		}
		id := r.StartedAt.UnixMicro()
		since, known := a.since[id]
		if !known {
			since = now
		}
		absent[id] = since
		if now.Sub(since) >= deadAfter && now.Sub(a.reconnected) >= reconnectWithin {
			dead = append(dead, r)
		}
	}
	a.since = absent
	return dead
}
