package replication

import (
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// This file decides what to do after a session with the server has ended: try again, recreate the slot, or report that
// it keeps failing.

// If sessions keep failing with the same SQLSTATE, the stream replaces the slot or reports Failing, rather than only
// retrying.
const (
	// recreateAfter is how many sessions in a row must fail with the same SQLSTATE, while reading the slot, before the
	// slot is replaced.
	recreateAfter = 3
	// recreateEvery is the least time between two such replacements: if a new slot didn't help, another one soon after
	// won't either.
	recreateEvery = 20 * time.Minute
	// failingAfter is how many sessions in a row must fail with the same SQLSTATE before the stream's mode is Failing.
	failingAfter = 10
)

// failureStreak remembers how the latest sessions failed.
type failureStreak struct {
	state       string // the SQLSTATE of the last failure; "" if the error wasn't the server's
	times       int    // sessions in a row that failed with it, without getting further in the WAL
	fix         string // the advice for the last failure
	fixChanged  bool   // that advice differs from the advice for the failure before
	furthest    LSN
	recreatedAt time.Time
}

// record notes that a session ended with err after it had received the WAL up to at. reading tells whether the session
// had begun to read from the slot. record reports whether to replace the slot, because the server lists it as usable
// but keeps failing to read it.
func (e *failureStreak) record(err error, at LSN, reading bool, now time.Time) (recreate bool) {
	state := pgerr.State(err)
	if state != e.state || at > e.furthest {
		e.times = 0
	}
	e.state, e.furthest = state, max(at, e.furthest)
	e.times++
	fix := pgerr.Fix(err) // one SQLSTATE may have several causes
	e.fix, e.fixChanged = fix, fix != e.fix
	if e.times < recreateAfter || !reading || isTransient(err) || !e.recreatedAt.IsZero() && now.Sub(e.recreatedAt) < recreateEvery {
		return false
	}
	e.recreatedAt, e.times, e.furthest = now, 0, 0
	return true
}

// isTransient reports whether an error is about the server or the connection, rather than about the WAL that the slot
// reads.
func isTransient(err error) bool {
	return pgerr.State(err) == "" || pgerr.Is(err,
		"08", // connections
		"40", // conflicts with others
		"53", // memory, disk, connections
		"57", // shutdowns and timeouts
		objectInUse,
	)
}

// mode returns the stream's mode between two sessions.
func (e *failureStreak) mode() Mode {
	if e.times >= failingAfter {
		return Failing
	}
	return Connecting
}

// level returns the log level for a message about a session: first if the session's failure is new, and Debug if the
// same failure repeats.
func (e *failureStreak) level(first slog.Level) slog.Level {
	if e.times > 1 && !e.fixChanged {
		return slog.LevelDebug
	}
	return first
}

// shutdownDetector tells a server that is shutting down from one that only checks whether weir is alive. Both ask for a
// reply, but a server that is shutting down asks again after every reply, until all of its WAL is confirmed. That may
// never happen, since weir can't save its position in a database that is shutting down. So weir has to disconnect, or
// the server would never stop.
type shutdownDetector struct {
	since, last time.Time
	at          LSN
}

const (
	// shutdownPause is the least time between two replies to the server.
	shutdownPause = 100 * time.Millisecond
	// shutdownLimit is how long a server may keep asking before weir disconnects. It is long enough to save the
	// position, if the database still allows that.
	shutdownLimit = 2 * time.Second
)

// record notes a request for a reply, and reports whether the server has kept asking for too long.
func (n *shutdownDetector) record(now time.Time, at LSN) bool {
	if now.Sub(n.last) > 3*shutdownPause || at != n.at {
		n.since, n.at = now, at
	}
	n.last = now
	return now.Sub(n.since) > shutdownLimit
}
