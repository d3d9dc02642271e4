package cli

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// watchItems reads a page of items again and again, until ctx ends. A terminal shows the page; anything else gets the
// items that have come or changed. Once it has begun, it outlasts a database that is away.
func (a *app) watchItems(ctx context.Context, f machine.Filter, format string, every time.Duration) (err error) {
	var write func(*machine.Record) error
	if format != "" {
		if write, err = admin.ItemWriter(a.stdout, format); err != nil {
			return err
		}
	}
	watch := admin.ItemWatch{Filter: f}
	for first := true; ; first = false {
		page, changed, err := watch.Next(ctx, a.DB)
		switch {
		case ctx.Err() != nil:
		case err != nil && first:
			return err
		case err != nil:
			a.stderr.Say("The list is out of date, and weir tries again: %v", err)
		case write != nil:
			for _, r := range changed {
				if err := write(r); err != nil {
					return err
				}
			}
		case a.terminal:
			a.stdout.Say("\x1b[H\x1b[2JAs of %s UTC. Ctrl-C ends it.\n", time.Now().UTC().Format(time.TimeOnly))
			a.printPage(page, f)
		case first:
			a.printPage(page, f)
		default:
			a.printItems(changed)
		}
		if wait.For(ctx, every) != nil {
			return nil
		}
	}
}
