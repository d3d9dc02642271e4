package replication

import (
	"maps"
	"sync"
	"time"
)

// Mode says what the stream is doing.
type Mode string

// The modes. Changes arrive only in Streaming; in all others the relay has to poll.
const (
	Connecting Mode = "connecting" // connecting to the server, or pausing before the next attempt
	Standby    Mode = "standby"    // another process has the slot; this one takes over when that one ends
	Creating   Mode = "creating"   // creating a slot, which waits for every transaction that is running now
	Streaming  Mode = "streaming"
	Polling    Mode = "polling"  // not streaming, since the server would take weir for a synchronous standby
	Failing    Mode = "failing"  // still retrying, but sessions keep ending with the same error: Status.Reason
	Stopped    Mode = "sweeping" // not retrying: Status.Reason says why
)

// lags reports whether the lag grows in this mode, because the process should be reading the WAL.
func (m Mode) lags() bool { return m != Standby && m != Polling }

// Status is a copy of the stream's state.
//
// Invariant: Confirmed <= Received.
type Status struct {
	Mode   Mode      `json:"mode"`
	Since  time.Time `json:"since"`  // when Mode was entered
	Reason string    `json:"reason"` // why the stream isn't streaming, if Mode doesn't say it all

	Received    LSN       `json:"received"`     // the handler has everything that ended before it
	Confirmed   LSN       `json:"confirmed"`    // in the last status update: the server may remove its WAL before it
	ServerEnd   LSN       `json:"server_end"`   // how far the server has read its WAL; with Config.DB, has written it
	LastCommit  time.Time `json:"last_commit"`  // of the latest transaction received, by the server's clock
	LastMessage time.Time `json:"last_message"` // when the last message of the server came
	LagBytes    uint64    `json:"lag_bytes"`    // ServerEnd - Received: WAL that the handler doesn't have yet
	// LagSeconds is the age of the oldest WAL position that the stream hasn't received, or 0 if there is none. It is 0
	// in Polling, and in Standby as long as some relay streams. In the other modes without a stream it keeps growing.
	LagSeconds float64 `json:"lag_seconds"`

	Reconnects  int64            `json:"reconnects"`  // sessions that ended before Run's context did
	Recreations map[string]int64 `json:"recreations"` // slots that replaced another, by Reason constant

	// RetiredAt is when a server last ended the stream on purpose, because it shut down cleanly or became read-only.
	RetiredAt time.Time `json:"retired_at,omitzero"`

	Slot SlotInfo `json:"slot"` // as of SlotAt; without Config.DB, as of the latest connection
	// SlotAt is the zero time before the first check.
	SlotAt time.Time `json:"slot_at"`
}

// state holds the Status that the stream's goroutine and watchSlot write, and any goroutine reads.
type state struct {
	mu        sync.Mutex
	status    Status
	lag       lag       // of the latest stream
	stoppedAt time.Time // the time from which the lag counts while not streaming; zero while streaming, or if there is no lag
}

// change runs f with the lock held.
func (s *state) change(f func(*Status)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.status)
}

func (s *state) enter(mode Mode, reason string) { s.enterWithLag(mode, reason, mode.lags()) }

// enterWithLag is like enter, but the caller says whether the lag grows. In Standby that depends on who has the slot.
func (s *state) enterWithLag(mode Mode, reason string, lags bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.status.Mode != mode {
		s.status.Since = now
	}
	switch {
	case mode == Streaming, !lags:
		s.stoppedAt = time.Time{}
	case s.status.Mode == Streaming:
		s.stoppedAt = now.Add(-s.lag.at(now))
	case s.stoppedAt.IsZero():
		s.stoppedAt = now
	}
	s.status.Mode, s.status.Reason = mode, reason
}

// begin records that a stream starts at resumed, and that the server's WAL ends at end. This may be another WAL than
// the previous stream's, so the positions may go down. It returns the time of the latest commit received.
func (s *state) begin(resumed walSample, end LSN) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := &s.status
	st.Received = resumed.end
	st.Confirmed = resumed.end
	st.ServerEnd = max(resumed.end, end)
	st.LastMessage = time.Now()
	s.lag = newLag(resumed, walSample{end: end, at: st.LastMessage})
	return st.LastCommit
}

// progress records the positions and the commit time from a message. While a transaction is being received, open is its
// commit time by this process's clock; otherwise open is zero.
func (s *state) progress(received, serverEnd LSN, commit, open time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := &s.status
	st.Received = received
	st.ServerEnd = max(st.ServerEnd, serverEnd)
	st.LastCommit = commit
	st.LastMessage = time.Now()
	s.lag.advance(received, open)
}

// compare records where the server's WAL ended at a time. mu must be held.
func (s *state) compare(end LSN, at time.Time) {
	s.status.ServerEnd = max(s.status.ServerEnd, end)
	if s.status.Mode == Streaming {
		s.lag.add(walSample{end: end, at: at})
	}
}

func (s *state) sawSlot(info SlotInfo) {
	s.change(func(st *Status) {
		st.Slot, st.SlotAt = info, time.Now()
		s.compare(info.ServerLSN, st.SlotAt)
	})
}

// snapshot returns a copy of the status, with its lags as of now.
func (s *state) snapshot() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.status
	out.Recreations = maps.Clone(out.Recreations)
	if out.ServerEnd > out.Received && out.Received > 0 && out.Mode.lags() {
		out.LagBytes = uint64(out.ServerEnd - out.Received)
	}
	switch {
	case out.Mode == Streaming:
		out.LagSeconds = s.lag.at(time.Now()).Seconds()
	case !s.stoppedAt.IsZero():
		out.LagSeconds = time.Since(s.stoppedAt).Seconds()
	}
	return out
}
