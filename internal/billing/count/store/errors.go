package store

import (
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// ErrBusy is returned by Cut if another relay is cutting or has just done so, or if somebody has locked the usage.
// Nothing has changed: try again later. Test for it with errors.Is.
var ErrBusy = errors.New("the usage is locked, or another relay is counting it")

// ErrSkipped ends a cut that would lose usage without an error of the database.
var ErrSkipped = errors.New("a trigger has skipped a row")

// Refusal returns the message of any error with which the database has refused a statement, and "" for others.
func Refusal(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.SeverityUnlocalized == "ERROR" {
		return sanitize.Truncate(pg.Message, sanitize.MaxDetail)
	}
	if errors.Is(err, ErrSkipped) {
		return ErrSkipped.Error()
	}
	return ""
}

// CopiedError is returned by Cut if the usage came by a dump or a subscription. The transaction ids of the original mean
// something else here, so counting on would lose usage or count it twice.
type CopiedError struct{ Source string }

func (e *CopiedError) Error() string {
	mend := "run weir usage adopt"
	if e.Source != Own {
		mend = "run weir usage detach " + e.Source + " --lose-uncounted, and attach the table again under another name"
	}
	return "nothing is counted, since this database was copied by a dump or by logical replication, or its transaction " +
		"ids went backwards. weir can't tell which rows it has already counted. To go on, " + mend
}

// Busy adds ErrBusy to errors that mean it.
func Busy(err error) error {
	if pgerr.Is(err, "40001", "40P01", "55P03") { // serialization_failure, deadlock_detected, lock_not_available
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return err
}

// DataException is the SQLSTATE class of a failed cast, a division by zero and the like.
const DataException = "22"

// DataError returns the message of an error that a row can cause, and "" for others.
func DataError(err error) string {
	// A view may raise any error. These classes are the server's: connection, transaction, resources, locks, operator, system.
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && !pgerr.Is(err, "08", "25", "40", "53", "55", "57", "58") {
		return sanitize.Truncate(pg.Message, sanitize.MaxDetail)
	}
	return ""
}
