package server

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// A statement of the extended protocol is several messages, and so is a batch. If a client vanishes between two of them
// while a proxy keeps its connection open, the session stays active, and keeps its locks. The timer of
// idle_in_transaction_session_timeout has stopped at the first message, and the session ignores a cancel. So another
// session has to end it.

// HalfSentSQL lists the sessions of relays that wait for the rest of a request. wait is the same as long as no more of it
// arrives. A role sees the states only of its own sessions, unless it has pg_read_all_stats.
//
// Only the lock shows that a session works for a relay: an application or a command may have the same role and name.
var HalfSentSQL = fmt.Sprintf(`
SELECT a.pid,
       concat_ws(' ', a.pid, a.backend_start, a.state_change,
                 (SELECT c.bytes_processed FROM pg_stat_progress_copy c WHERE c.pid = a.pid)) AS wait
  FROM pg_stat_activity a
 WHERE CASE WHEN a.datname = current_database() AND a.state = 'active' AND a.wait_event = 'ClientRead'
            THEN a.pid IN (SELECT l.pid FROM pg_locks l
                            WHERE l.locktype = 'advisory' AND l.classid = %d AND l.objsubid = 2
                              AND l.mode = 'ShareLock' AND l.granted) END`, connect.LifeLockClass)

// EndHalfSent ends the session that still has a wait that HalfSentSQL has listed. It returns its process id, or
// none if the session has gone on.
func EndHalfSent(ctx context.Context, db fetch.Writer, wait string) ([]int32, error) {
	// OFFSET 0 keeps the call from running before the conditions.
	return fetch.Values[int32](ctx, db, "end a session that waits for its relay", `
SELECT pid
  FROM (SELECT pid FROM (`+HalfSentSQL+`) h WHERE wait = $1 OFFSET 0) stuck
 WHERE pg_terminate_backend(pid)`, wait)
}
