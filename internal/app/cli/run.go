package cli

import (
	"context"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/daemon"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/relay"
)

// runCommand returns weir run, which runs the relay.
func runCommand() *kit.Command {
	var once, flush bool
	c := &kit.Command{
		Use:   "run",
		Short: "Run the relay until stopped",
		Long: `Send the items in the outbox, and those that are committed later, until SIGINT or SIGTERM.

Several relays may run on one database. One of them reads the write-ahead log, and sends nearly
everything. The others help with a backlog, and take over when it stops. If the configuration
lists databases, the relay serves all of them, or those of relay.group, or the one of --database.

On a signal, the relay finishes the calls in flight, saves their outcomes, and hands back
unsent items. A second signal stops it at once; no item is lost either way.

The exit code is 0 if all outcomes are saved. It is 3 if the relay couldn't save some in time:
those items are sent again, with the same identifiers.

With --once, for a scheduled job, the relay counts raw usage, reads subscriptions, sends items
until none is due, and exits. The exit code is 1 if it couldn't finish, as in a provider's outage.`,
		On:  kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) error { return deliver(ctx, a, once, flush) },
	}
	c.BoolVar(&once, "once", false, "send what is due, then exit")
	c.BoolVar(&flush, "flush", false, "with --once: also send raw usage that isn't due yet, such as that of the current hour")
	return c
}

func deliver(ctx context.Context, a *kit.App, once, flush bool) error {
	if flush && !once {
		return action.Inputf("--flush needs --once")
	}
	a.Through(func(file io.Writer) io.Writer {
		if _, blocks := file.(*os.File); !blocks {
			return file
		}
		return newSpool(file, func(lost int64) {
			slog.Warn("lines of the log dropped", "lines", lost, "hint", "nothing was reading the relay's standard error: "+
				"check its log collector")
		})
	})
	all, err := a.OpenAll(func(c *config.Config) (*connect.Pool, error) {
		pool, err := newRelayPool(ctx, c)
		switch {
		case err != nil:
			return nil, err
		case c.Several():
			return pool.Thrifty(ctx, slices.Contains(a.Settings.Served(), c.Label()))
		case once:
			return pool, nil
		}
		return pool.WithBackground(ctx)
	})
	if err != nil {
		return err
	}
	defer all.Close()
	return daemon.Run(ctx, daemon.Config{
		Settings: a.Settings,
		All:      all,
		Version:  readBuild().Version,
		Revision: readBuild().Revision,
		Logger:   a.Logger(a.Settings),
		Guard:    a.WithoutSecrets,
		Once:     once,
		Flush:    flush,
		Features: a.Features,
	})
}

// newRelayPool returns the pool of a relay: for weir run, and for doctor, which must connect in the same way.
func newRelayPool(ctx context.Context, c *config.Config) (*connect.Pool, error) {
	return relay.NewPool(ctx, c.Database.URL.Reveal(), len(c.Lanes)+lanes.Connections(c), c.Database.PoolSize)
}
