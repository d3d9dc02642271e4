package relay

import (
	"context"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/delivery/sieve"
	"github.com/weir-relay/weir/machine"
)

// hangsAfter is how long a statement that claims or settles may take before the lane assumes that it hangs on a row.
const hangsAfter = 3 * time.Second

// hangGuard cancels a lane's claims and settles if they hang, so that their rows can be set aside: see refusedRows.
type hangGuard struct {
	mark string // is included in each statement's text, so that the guard can find the statement on the server
	log  *slog.Logger
}

// run runs a claim or a settle, and cancels it if it hangs. If wary is set, because rows were refused lately, it uses a
// transaction with short timeouts instead. That isn't the default, since it costs extra round trips.
func (g hangGuard) run(ctx context.Context, store *machine.Store, wary bool, do func(context.Context, *machine.Store) error) error {
	if wary {
		return store.Try(ctx, sieve.WaryTimeout, sieve.LockTimeout, func(s *machine.Store) error { return do(ctx, s) })
	}
	watching, stop := context.WithCancel(ctx)
	defer stop()
	timer := time.AfterFunc(hangsAfter, func() {
		defer crash.End()
		for ; watching.Err() == nil; wait(watching, time.Second) {
			if err := store.CancelMarked(watching, g.mark, hangsAfter-time.Second); err != nil {
				g.log.Debug("a statement that hangs was not cancelled", "error", err)
			}
		}
	})
	defer timer.Stop()
	return do(ctx, store.Marked(g.mark))
}
