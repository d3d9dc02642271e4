package torture

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
)

// keepSnapshot keeps dead rows from being removed until ctx ends, as a long report does. If a strike ends its session,
// it takes a new snapshot.
func (w *world) keepSnapshot(ctx context.Context) {
	const pause = 200 * time.Millisecond
	for ctx.Err() == nil {
		if conn, err := pgx.ConnectConfig(ctx, w.db().Config().ConnConfig); err == nil {
			_, err = conn.Exec(ctx, `BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1`)
			w.journal.note("a long snapshot begins")
			for err == nil && wait.For(ctx, pause) == nil {
				err = conn.Ping(ctx)
			}
			_ = conn.Close(context.WithoutCancel(ctx)) // the server may be gone
		}
		_ = wait.For(ctx, pause) // the loop ends with ctx
	}
}
