package machine

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/server"
)

// If the client gives up on a claim that hangs, the claim may still commit, and then no relay sends its items until
// their leases expire. If the server cancels the claim instead, the client always gets either the result or an error.
// So a relay marks its statements with an SQL comment, and cancels one that hangs from another session.

// Marked returns a store whose statements CancelMarked can find. mark must be unique, and consist of letters and
// digits. Try on the returned store doesn't open a transaction.
func (s *Store) Marked(mark string) *Store {
	return s.on(marked{s.db, comment(mark)})
}

func comment(mark string) string { return "/* " + mark + " */" }

type marked struct {
	DB
	comment string
}

func (m marked) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if len(args) > 0 {
		if first, ok := args[0].(connect.Preceding); ok {
			first.SQL = m.comment + first.SQL
			args = append([]any{first}, args[1:]...)
		}
	}
	return m.DB.Query(ctx, m.comment+sql, args...)
}

// cancelMarkedSQL doesn't cancel statements that wait for a synchronous standby or for their client, since no row is
// blocking those.
var cancelMarkedSQL = `SELECT ` + server.AsLogin(`ARRAY(
SELECT pg_cancel_backend(pid)
  FROM pg_stat_activity
 WHERE usename = session_user
   AND state = 'active'
   AND starts_with(query, $1)
   AND query_start < clock_timestamp() - $2 * interval '1 second'
   AND coalesce(wait_event, '') NOT IN ('SyncRep', 'ClientRead', 'ClientWrite'))`)

// CancelMarked cancels the statements with this mark that have run for longer than after.
func (s *Store) CancelMarked(ctx context.Context, mark string, after time.Duration) error {
	_, err := s.db.Exec(ctx, cancelMarkedSQL, comment(mark), toSeconds(after))
	return fetch.Wrap("cancel a statement that hangs", err)
}
