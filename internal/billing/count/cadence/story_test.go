package cadence

import (
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

// story is a database and its relays in memory. Its time goes on in steps of a millisecond.
type story struct {
	*testing.T
	now    time.Time
	relays []*relay
	tally

	// What a test may set.
	earlyMeters  bool
	passTakes    time.Duration // beside the server
	roundTrip    time.Duration // of which a pass makes passTrips, and a look one
	usageEvery   time.Duration // between the commits of a steady load; 0: there is none
	otherEvery   time.Duration // the same for commits without usage
	running      bool          // a transaction is
	flush        bool          // somebody waits for one
	locked       bool          // the cursor is
	failing      bool          // passes leave the rows
	synchronous  bool          // commits wait for a standby
	turnAt       time.Time     // from when on a window may send what it has gathered; zero: none has gathered any
	windowLocked bool          // that window is

	position  uint64
	uncounted []time.Time // when each row became visible
	cuts      int64
	cutAt     time.Time
	snapshot  uint64 // the position at which an open one was taken; 0: none is open
}

// tally is what has happened during a part of a story.
type tally struct {
	steps   map[Step]int
	looks   int
	passing time.Duration   // the time of all passes, without the wire
	wrote   int             // passes that did
	waits   []time.Duration // of each row, until a pass began to count it
}

func (t tally) longestWait() time.Duration { return slices.Max(t.waits) }

type relay struct {
	Planner
	busyUntil time.Time
	streams   bool
	heard     uint64 // the latest position that its stream has told it
}

// newStory returns one with a relay that has been idle for a while, half-way between two ticks.
func newStory(t *testing.T, earlyMeters bool) *story {
	s := &story{T: t, now: time.Unix(1e9, 0), position: 1, earlyMeters: earlyMeters, passTakes: 10 * ms}
	s.addRelay()
	s.run(10500 * ms)
	return s
}

func (s *story) addRelay() *relay {
	r := &relay{Interval: time.Second, Sparing: time.Hour}
	s.relays = append(s.relays, r)
	return r
}

// record commits a row of usage.
func (s *story) record() {
	s.position++
	s.uncounted = append(s.uncounted, s.now)
}

// run lets time pass.
func (s *story) run(d time.Duration) tally {
	s.tally = tally{steps: map[Step]int{}}
	for elapsed := time.Duration(0); elapsed < d; elapsed += ms {
		if s.usageEvery > 0 && elapsed%s.usageEvery == 0 {
			s.record()
		}
		if s.otherEvery > 0 && elapsed%s.otherEvery == 0 {
			s.position++
		}
		for _, r := range s.relays {
			for step := s.begin(r); step != Wait; step = s.take(r, step) {
				s.steps[step]++
			}
		}
		s.now = s.now.Add(ms)
	}
	return s.tally
}

func (s *story) begin(r *relay) Step {
	if r.streams && r.Listens() && r.heard != s.position {
		r.heard = s.position
		r.Streamed()
	}
	lookAt, looks := r.NextLook(s.now)
	switch {
	case s.now.Before(r.busyUntil):
	case looks && !s.now.Before(lookAt):
		return r.Looked(s.look(r))
	case !s.now.Before(r.NextTick()):
		return r.Tick(s.now, s.position)
	}
	return Wait
}

func (s *story) take(r *relay, step Step) Step {
	switch step {
	case Glance:
		if sight, known := r.KnownSight(s.now, s.position); known {
			s.steps[Glance]-- // it takes no statement
			return r.Glanced(s.now, s.position, sight)
		}
		return r.Glanced(s.now, s.position, s.sight())
	case Probe:
		found := Probing{At: s.now, NextID: s.position, Cuts: s.cuts, CutAt: s.cutAt}
		if s.snapshot != 0 && s.snapshot <= r.Mark() {
			found.Holder = "a report"
		}
		return r.Probed(found)
	case CountArrivals:
		if s.flush {
			return r.Arrived(Arrivals{SendBy: s.now})
		}
		return r.Arrived(Arrivals{})
	}
	return r.Passed(s.pass(r))
}

func (s *story) sight() Sight {
	return Sight{Quiet: len(s.uncounted) == 0 && !s.flush && !reached(s.turnAt, s.now), DueIn: 24 * time.Hour, Running: s.running}
}

const (
	lookTakes = ms / 2
	passTrips = 10
)

func (s *story) look(r *relay) Look {
	s.looks++
	r.heard = s.position
	l := Look{
		Sight: s.sight(), Position: s.position, Began: s.now, Ended: s.now.Add(lookTakes + s.roundTrip), ServerTook: lookTakes / 2,
		NewRows: len(s.uncounted) > 0, TurnHasCome: reached(s.turnAt, s.now), TurnIn: max(s.turnAt.Sub(s.now), 0),
		Synchronous: s.synchronous,
	}
	for _, other := range s.relays {
		if other.streams {
			l.DatabaseStreams++
			l.ServerStreams++
		}
	}
	return l
}

func (s *story) pass(r *relay) Result {
	done := Result{Position: s.position, Began: s.now, Ended: s.now.Add(2 * ms), Running: s.running, EarlyMeters: s.earlyMeters}
	switch {
	case s.sight().Quiet:
	case s.failing:
		done.Unfinished = true
		s.position++
	case s.locked:
		done.Unfinished = true
		done.Busy = true
		done.GaveWay = true
	default:
		done.Ended = s.now.Add(s.passTakes)
		done.WroteAt = s.now.Add(ms)
		done.Rows = int64(len(s.uncounted))
		if reached(s.turnAt, s.now) && !s.windowLocked {
			done.Items++
			s.turnAt = time.Time{}
		}
		s.commitPass()
	}
	s.passing += done.Ended.Sub(done.Began)
	done.RoundTrip = s.roundTrip
	done.Wire = passTrips * s.roundTrip
	done.Ended = done.Ended.Add(done.Wire)
	r.busyUntil = done.Ended
	return done
}

func (s *story) commitPass() {
	for _, at := range s.uncounted {
		s.waits = append(s.waits, s.now.Sub(at))
	}
	s.uncounted = nil
	s.flush = false
	s.wrote++
	s.cuts++
	s.cutAt = s.now.Add(time.Microsecond)
	s.position++
}

// within fails unless a figure is between two bounds, or one of them.
func within[N int | time.Duration](t *testing.T, what string, got, least, most N) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: want %v to %v, got %v", what, least, most, got)
	}
}
