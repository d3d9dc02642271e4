package machine

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// TryCommit commits an empty message to the log, to find out whether commits succeed. The server waits for its standbys
// as with any other commit.
func TryCommit(ctx context.Context, db DB) error {
	_, err := db.Exec(ctx, `SELECT pg_logical_emit_message(true, 'weir', '')`)
	return Wrap("commit", err)
}

// ClockMost is how far the database's clock may be from the provider's. Beyond it money is at stake: usage is billed in
// the hour that this clock showed, and refused or delayed if that is in the future.
const ClockMost = 2 * time.Minute

// Now returns the time by the database's clock.
func Now(ctx context.Context, db DB) (at time.Time, err error) {
	return fetch.Value[time.Time](ctx, db, "the database's clock", `SELECT clock_timestamp()`)
}

// ClockError reports that the database's clock differs too much from another.
type ClockError struct {
	Ahead time.Duration // negative if it is behind
	Of    string        // whose clock the other one is
	Peaks bool          // that one bills max or unique
}

// peaksAhead is how far the database's clock may be ahead of a provider that bills max or unique. Within it, package
// count can tell whether an item was sent before a change of price or after it: see sent.sql there.
const peaksAhead = 10 * time.Second

// Matters reports whether the difference can change a bill.
func (e *ClockError) Matters() bool {
	return e.Ahead.Abs() > ClockMost || e.Peaks && e.Ahead > peaksAhead
}

func (e *ClockError) Error() string {
	format := "the database's clock is %v behind %s: usage stamped by it is billed in an earlier hour"
	if e.Ahead > 0 {
		format = "the database's clock is %v ahead of %s: usage stamped by it is billed in a later hour, " +
			"and beyond 5 minutes kept back until its time comes"
	}
	if e.Peaks && e.Ahead > 0 {
		format = "max and unique may be billed twice at a change of price: " + format
	}
	return fmt.Sprintf(format, e.Ahead.Abs().Round(time.Second), e.Of)
}

// Fix returns what to do.
func (e *ClockError) Fix() string {
	return "set the clock of the database's server, or of the other, whichever is wrong, and run a time service on both"
}

// waitsSQL selects for how many seconds commits of this role have waited for a synchronous standby.
const waitsSQL = `(
       SELECT coalesce(extract(epoch FROM max(clock_timestamp() - query_start)), 0)::float8
         FROM pg_stat_activity
        WHERE usename = current_user
          AND wait_event = 'SyncRep')`

// Unacknowledged returns how long commits of this role have waited for a synchronous standby, or 0 if none waits, and
// the setting synchronous_standby_names. Such a commit is in the log, but nobody sees it until a standby has it too.
func Unacknowledged(ctx context.Context, db DB) (waits time.Duration, standbys string, err error) {
	err = fetch.Rows(ctx, db, "find waiting commits",
		`SELECT `+waitsSQL+`, current_setting('synchronous_standby_names')`).
		One((*secondsColumn)(&waits), &standbys)
	return waits, standbys, err
}

// UnacknowledgedError reports that commits wait for a synchronous standby. Test with errors.As.
type UnacknowledgedError struct{ Standbys string }

func (e *UnacknowledgedError) Error() string {
	return fmt.Sprintf("commits wait for a synchronous standby, weir's and every producer's: synchronous_standby_names is %s", literal(e.Standbys))
}

// Fix returns what to do.
func (e *UnacknowledgedError) Fix() string {
	return "bring the standby back, or ALTER SYSTEM SET synchronous_standby_names to those that are there, and SELECT pg_reload_conf()"
}

func literal(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

// StageRehearsal enqueues an item with which weir doctor tries claims and settles, and returns its id. It must be
// rolled back.
func StageRehearsal(ctx context.Context, tx pgx.Tx, exporter string) (id int64, err error) {
	err = tx.QueryRow(ctx, `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload)
VALUES ('weir doctor', 'rehearsal', gen_random_uuid()::text, $1, 'test', '1', '{"attribution": "unresolved"}')
RETURNING id`, exporter).Scan(&id)
	return id, Wrap("enqueue", err)
}
