package relay

import (
	"context"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/delivery/sieve"
	"github.com/weir-relay/weir/machine"
)

// hangsAfter is how long a claim or settle may take before the lane assumes that one of its rows hangs.
const hangsAfter = 3 * time.Second

// hangGuard ends a lane's claims and settles if they hang, so that their rows can go into a sieve.
type hangGuard struct {
	mark string // stands in each statement, by which the guard finds it on the server
	log  *slog.Logger
}

// run runs a claim or a settle, and ends it if it hangs. Only if the caller is wary of the rows does it take a transaction
// with short time-outs, since that costs round trips.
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
