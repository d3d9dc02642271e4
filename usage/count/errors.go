package count

import (
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// ErrBusy is returned by Cut if another relay is cutting or has just done so, or if somebody has locked the usage.
// Nothing has changed: try again later. Test for it with errors.Is.
var ErrBusy = errors.New("the usage is locked, or another relay counts it")

// errSkipped ends a cut that would lose usage without an error of the database.
var errSkipped = errors.New("a trigger has skipped a row")

// refusal returns the message of any error with which the database has refused a statement, and "" for others.
func refusal(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.SeverityUnlocalized == "ERROR" {
		return sanitize.Truncate(pg.Message, sanitize.MaxDetail)
	}
	if errors.Is(err, errSkipped) {
		return errSkipped.Error()
	}
	return ""
}

// CopiedError is returned by Cut if the usage came by a dump or a subscription. The transaction ids of the original mean
// something else here, so counting on would lose usage or count it twice.
type CopiedError struct{ Source string }

func (e *CopiedError) Error() string {
	mend := "run weir usage adopt, which lets the copy go on counting"
	if e.Source != Own {
		mend = "run weir usage detach " + e.Source + " --lose-uncounted, and attach the table again under another name"
	}
	return "nothing is counted, since this is a copy by a dump or a subscription, or its transaction ids went backwards, so those of its rows mean nothing here: " + mend
}

// busy adds ErrBusy to errors that mean it.
func busy(err error) error {
	if pgerr.Is(err, "40001", "40P01", "55P03") { // serialization_failure, deadlock_detected, lock_not_available
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return err
}

// lockStreak remembers whether a task's latest try met a lock. Upkeep waits for locks only a tenth of a second, so it
// fails whenever another relay is making partitions, as when two start together. That needs nobody.
type lockStreak struct{ locked bool }

// first takes the result of a try, and reports whether it met a lock while the try before didn't.
func (s *lockStreak) first(err error) bool {
	before := s.locked
	s.locked = machine.IsLocked(err)
	return s.locked && !before
}
