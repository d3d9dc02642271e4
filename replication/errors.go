package replication

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/replication/internal/pgoutput"
)

// PermanentError ends the stream, since a retry can't help: wrong credentials, privileges or configuration, or a
// message that can't be decoded. Run returns no other type. Test with errors.As.
//
// The caller decides what to do next. At startup it can exit, since the person who mistyped a password is still
// watching. Or it can go on without the stream, by polling, and call Run again from time to time. Each call of Run also
// drops a slot that retains more than Config.MaxRetainedWAL.
type PermanentError struct {
	Err  error
	Hint string // what to do next
}

func (e *PermanentError) Error() string {
	return fmt.Sprintf("replication: %v: %s", e.Err, e.Hint)
}

func (e *PermanentError) Unwrap() error { return e.Err }

func permanent(err error, hint string) error { return &PermanentError{Err: err, Hint: hint} }

// errActive reports that somebody else streams from the slot. Drop and Create return it; Run waits instead. Test with
// errors.Is.
var errActive = errors.New("the slot is in use")

// Reasons for the end of a session. After each of them a new session begins.
var (
	errSilent        = errors.New("the server has not replied")
	errStopping      = errors.New("the server is shutting down and waits for this stream to end")
	errEnded         = errors.New("the server ended the stream")
	errPositionStore = errors.New("saved WAL position")
	// Postgres 18 and newer only warn about a publication that they can't see, and skip it: its changes would be
	// missed.
	errUnpublished = errors.New("the server skips the publication")
	errRetainedWAL = errors.New("the slot retains more write-ahead log than replication.max_retained_wal allows")
)

// The SQLSTATEs that this package tests for.
const (
	protocolViolation  = "08P01"
	undefinedDatabase  = "3D000"
	insufficientRights = "42501"
	syntaxError        = "42601"
	undefinedObject    = "42704"
	duplicateObject    = "42710"
	limitExceeded      = "53400"
	notInState         = "55000"
	objectInUse        = "55006"
)

// hints lists the SQLSTATEs, or their classes, that a retry can't fix. All other errors are retried.
var hints = []struct{ state, hint string }{
	{"28", ""}, // pgerr.Fix has the hint, as for any other connection
	{undefinedDatabase, ""},
	{insufficientRights, "give weir's role the attribute REPLICATION, or on hosted Postgres grant it the host's role for " +
		"that (rds_replication, …)"},
	{limitExceeded, "raise max_replication_slots, or drop slots that nobody reads"},
	{protocolViolation, "the URL may lead to a pooler: point the replication URL straight at the server"},
}

// classify returns a *PermanentError if a retry can't fix err, and otherwise err itself.
func classify(err error) error {
	if known, ok := errors.AsType[*PermanentError](err); ok {
		return known
	}
	if _, ok := errors.AsType[*pgoutput.DecodeError](err); ok {
		return permanent(err, "if this server is newer than weir, upgrade weir; "+
			"otherwise drop the slot with `weir slot drop`, and weir creates a new one; meanwhile weir polls, and no item is lost")
	}
	if errors.Is(err, errPositionStore) {
		return err // its SQLSTATE is from another connection, so the hints don't apply
	}
	for _, h := range hints {
		if pgerr.Is(err, h.state) {
			return permanent(err, cmp.Or(h.hint, pgerr.Fix(err)))
		}
	}
	return err
}
