package server

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// In two cases, a session waits for its client with all its locks, and no timeout of Postgres ends it. It ignores a
// cancel too. So another session has to end it.
//
// A half-sent request: a statement of the extended protocol is several messages, and so is a batch. If a client vanishes
// between two of them while a proxy keeps its connection open, the session stays active. The timer of
// idle_in_transaction_session_timeout has stopped at the first message.
//
// A half-sent result: a frozen client takes no more rows, and tcp_user_timeout doesn't apply to a Unix socket.

// halfSentSQL lists the sessions of relays that wait in such a way. wait is the same as long as no more of the request
// arrives. Postgres doesn't show whether a result moves, and a long read may go at its reader's pace. So a result counts
// only if its transaction has changed or locked a row. A role sees the states only of its own sessions, unless it has
// pg_read_all_stats.
//
// Only the lock shows that a session works for a relay: an application or a command may have the same role and name.
var halfSentSQL = fmt.Sprintf(`
SELECT a.pid,
       concat_ws(' ', a.pid, a.backend_start, a.state_change,
                 (SELECT c.bytes_processed FROM pg_stat_progress_copy c WHERE c.pid = a.pid)) AS wait
  FROM pg_stat_activity a
 WHERE CASE WHEN a.datname = current_database()
             AND (a.wait_event = 'ClientRead' AND a.state = 'active'
                  OR a.wait_event = 'ClientWrite' AND a.client_port = -1 AND a.backend_xid IS NOT NULL)
            THEN a.pid IN (SELECT l.pid FROM pg_locks l
                            WHERE l.locktype = 'advisory' AND l.classid = %d AND l.objsubid = 2
                              AND l.mode = 'ShareLock' AND l.granted) END`, connect.LifeLockClass)

// HalfSentSQL is an array with the wait of each relay's session that is in the middle of a request or of its result.
var HalfSentSQL = AsLogin(`ARRAY(SELECT wait FROM (` + halfSentSQL + `) h)`)

// OFFSET 0 keeps the call from running before the conditions.
var endHalfSentSQL = `SELECT unnest(` + AsLogin(`ARRAY(
SELECT pid
  FROM (SELECT pid FROM (`+halfSentSQL+`) h WHERE wait = $1 OFFSET 0) stuck
 WHERE pg_terminate_backend(pid))`) + `)`

// EndHalfSent ends the session that still has a wait that HalfSentSQL has listed. It returns its process id, or
// none if the session has gone on.
func EndHalfSent(ctx context.Context, db fetch.Writer, wait string) ([]int32, error) {
	return fetch.Values[int32](ctx, db, "end a session that waits for its relay", endHalfSentSQL, wait)
}
