package replication

import (
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// This file decides what to do after a session with the server has ended: try again, recreate the slot, or report that
// it keeps failing.

// If an error repeats, it becomes a state with a name instead of an endless loop.
const (
	// recreateAfter is the number of sessions in a row that fail alike while reading the slot, after which the slot is
	// replaced.
	recreateAfter = 3
	// recreateEvery is the least time between two such replacements: if one didn't help, the next soon after won't
	// either.
	recreateEvery = 20 * time.Minute
	// failingAfter is the number of sessions in a row that fail alike, after which the stream is Failing.
	failingAfter = 10
)

// ending remembers how the last sessions ended.
type ending struct {
	state    string // the SQLSTATE of the last one; "" if its error wasn't the server's
	times    int    // sessions in a row that ended so without getting any further
	fix      string // what to do about the last one
	news     bool   // the one before it needed something else
	furthest LSN
	remade   time.Time
}

// again records that a session ended with err after it had received the log up to at. reading tells whether it had
// begun to read from the slot. again reports whether to replace the slot: the server lists it as usable, but keeps
// failing to read it.
func (e *ending) again(err error, at LSN, reading bool, now time.Time) (remake bool) {
	state := pgerr.State(err)
	if state != e.state || at > e.furthest {
		e.times = 0
	}
	e.state, e.furthest = state, max(at, e.furthest)
	e.times++
	fix := pgerr.Fix(err) // one SQLSTATE may have several causes
	e.fix, e.news = fix, fix != e.fix
	if e.times < recreateAfter || !reading || passing(err) || !e.remade.IsZero() && now.Sub(e.remade) < recreateEvery {
		return false
	}
	e.remade, e.times, e.furthest = now, 0, 0
	return true
}

// passing reports whether an error is about the server or the connection, and not about the slot's log.
func passing(err error) bool {
	return pgerr.State(err) == "" || pgerr.Is(err,
		"08", // connections
		"40", // conflicts with others
		"53", // memory, disk, connections
		"57", // shutdowns and timeouts
		objectInUse,
	)
}

// mode returns the stream's mode between two sessions.
func (e *ending) mode() Mode {
	if e.times >= failingAfter {
		return Failing
	}
	return Connecting
}

// level returns the level of a log message about a session: first for the first of a kind, and Debug for its
// repetitions.
func (e *ending) level(first slog.Level) slog.Level {
	if e.times > 1 && !e.news {
		return slog.LevelDebug
	}
	return first
}

// shutdownDetector tells a server that is shutting down from one that checks whether weir is alive. A server that shuts
// down asks again after every reply, until all that it has written is confirmed. That may never happen, since the
// position store is in the same database: weir has to leave, or the server would never stop.
type shutdownDetector struct {
	since, last time.Time
	at          LSN
}

const (
	// shutdownPause is the least pause between two replies.
	shutdownPause = 100 * time.Millisecond
	// shutdownLimit is how long a server may keep asking: enough for a checkpoint if one is still possible.
	shutdownLimit = 2 * time.Second
)

// again records a request for a reply, and reports whether the server has kept asking for too long.
func (n *shutdownDetector) again(now time.Time, at LSN) bool {
	if now.Sub(n.last) > 3*shutdownPause || at != n.at {
		n.since, n.at = now, at
	}
	n.last = now
	return now.Sub(n.since) > shutdownLimit
}
