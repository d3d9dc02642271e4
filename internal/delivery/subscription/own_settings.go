package subscription

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// ownSettings keeps a mover waiting while its relay's settings ask for an item that the applied entry wouldn't make. A move
// would remove the rows for good, without that item.
//
// Once the entry has had the relay's settings, any later change is somebody's newer decision, and the mover follows it. So
// the old relays of a rolling deployment go on, and a move pays nothing. Only a failover or a restore can bring back an
// older entry, so the mover looks again in each new history.
type ownSettings struct {
	compare Comparison // nil: the mover takes any entry

	appliedAt time.Time // the configured_at of the first entry that had the settings; zero until there was one
	history   string    // in which the mover has last accepted the entry

	waiting atomic.Pointer[UnappliedError] // nil unless the mover waits
}

// Comparison names those of a relay's settings that an applied entry lacks. It gets weir.outbox_tables.settings.
type Comparison func(applied []byte) ([]string, error)

// UnappliedError says that a mover moves no row, since the database lacks some of its relay's settings.
type UnappliedError struct {
	Settings []string // such as items.tokens
}

// UnappliedFix says what ends an UnappliedError.
const UnappliedFix = "run weir migrate up with this relay's settings; if the database has newer ones, restart the relay with those"

// Cause says why the rows wait.
func (e *UnappliedError) Cause() string {
	return "the database lacks this relay's " + strings.Join(e.Settings, ", ") + ", so a row could be marked or deleted " +
		"without being sent as this relay's settings ask"
}

func (e *UnappliedError) Error() string { return e.Cause() + ": " + UnappliedFix }

// WaitForSettings has a follower from NewMover move no row until compare finds nothing. Call it before Run and Drain.
func (f *Follower) WaitForSettings(compare Comparison) { f.mover.settings.compare = compare }

// Unapplied returns why the follower waits for its settings, or nil if it doesn't. It is safe for concurrent use.
func (f *Follower) Unapplied() *UnappliedError {
	if f.mover == nil {
		return nil
	}
	return f.mover.settings.waiting.Load()
}

// check returns nil if the named subscription's rows may be moved in this history of the database.
func (s *ownSettings) check(ctx context.Context, db DB, name, history string) error {
	wasApplied := !s.appliedAt.IsZero()
	if s.compare == nil || wasApplied && history == s.history {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	const sql = `SELECT settings::text, configured_at FROM weir.outbox_tables WHERE name = $1`
	var applied string
	var appliedAt time.Time
	err := queryRow(ctx, db, []any{&applied, &appliedAt}, sql, name)
	if errors.Is(err, pgx.ErrNoRows) {
		s.waiting.Store(nil)
		return errNotApplied
	}
	if err != nil {
		return fmt.Errorf("compare the relay's settings of the outbox table with the database's: %w", err)
	}

	if !wasApplied || appliedAt.Before(s.appliedAt) {
		lacking, err := s.compare([]byte(applied))
		if err != nil {
			return err
		}
		if len(lacking) > 0 {
			unapplied := &UnappliedError{Settings: lacking}
			s.waiting.Store(unapplied)
			return unapplied
		}
		s.appliedAt = appliedAt
	}
	s.history = history
	s.waiting.Store(nil)
	return nil
}
