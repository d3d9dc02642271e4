// Package server looks at what a relay needs of Postgres besides its rows: a right clock, commits that finish, the
// trigger that stages new items, and no session that waits for a vanished relay. A relay reads all that at once, with
// machine.Store.Survey.
package server

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// TryCommit commits an empty message to the log, to find out whether commits succeed. The server waits for its standbys
// as with any other commit.
func TryCommit(ctx context.Context, db fetch.Writer) error {
	_, err := db.Exec(ctx, `SELECT pg_logical_emit_message(true, 'weir', '')`)
	return fetch.Wrap("commit", err)
}

// WaitsSQL selects for how many seconds commits of this role have waited for a synchronous standby.
var WaitsSQL = AsLogin(`(
       SELECT coalesce(extract(epoch FROM max(clock_timestamp() - query_start)), 0)::float8
         FROM pg_stat_activity
        WHERE usename = session_user
          AND wait_event = 'SyncRep')`)

// Unacknowledged returns how long commits of this role have waited for a synchronous standby, or 0 if none waits, and
// the setting synchronous_standby_names. Such a commit is in the log, but nobody sees it until a standby has it too.
func Unacknowledged(ctx context.Context, db fetch.Writer) (waits time.Duration, standbys string, err error) {
	var seconds float64
	err = fetch.Rows(ctx, db, "find waiting commits",
		`SELECT `+WaitsSQL+`, current_setting('synchronous_standby_names')`).
		One(&seconds, &standbys)
	return time.Duration(seconds * float64(time.Second)), standbys, err
}

// UnacknowledgedError reports that commits wait for a synchronous standby. Test with errors.As.
type UnacknowledgedError struct{ Standbys string }

func (e *UnacknowledgedError) Error() string {
	return fmt.Sprintf("commits wait for a synchronous standby, which blocks both weir and your application: "+
		"synchronous_standby_names is %s", literal(e.Standbys))
}

// Fix returns what to do.
func (e *UnacknowledgedError) Fix() string {
	return "bring the standby back, or ALTER SYSTEM SET synchronous_standby_names to the standbys that are running, " +
		"and SELECT pg_reload_conf()"
}

func literal(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
