package items

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// watchItems reads a page of items again and again, until ctx ends. A terminal shows the page; anything else gets the
// items that have come or changed. Once it has begun, it outlasts a database that is away.
func watchItems(ctx context.Context, a *kit.App, f inspect.Filter, format string, every time.Duration) (err error) {
	var write func(*machine.Record) error
	if format != "" {
		if write, err = admin.ItemWriter(a.Stdout, format); err != nil {
			return err
		}
	}
	watch := itemWatch{Filter: f}
	for first := true; ; first = false {
		page, changed, err := watch.Next(ctx, a.DB)
		switch {
		case ctx.Err() != nil:
		case err != nil && first:
			return err
		case err != nil:
			a.Stderr.Say("The list is out of date, and weir tries again: %v", err)
		case write != nil:
			for _, r := range changed {
				if err := write(r); err != nil {
					return err
				}
			}
		case a.Terminal:
			a.Stdout.Say("\x1b[H\x1b[2JAs of %s. Ctrl-C ends it.\n", units.Time(time.Now()))
			printPage(ctx, a, page, f)
		case first:
			printPage(ctx, a, page, f)
		default:
			PrintItems(a, changed)
		}
		if wait.For(ctx, every) != nil {
			return nil
		}
	}
}

// itemWatch follows the first page of a filter. It misses what comes and goes between two looks.
type itemWatch struct {
	Filter inspect.Filter
	known  map[int64]sighting
}

type sighting struct {
	state     machine.State
	token     int64
	abandoned bool
}

func sight(r *machine.Record) sighting { return sighting{r.State, r.LeaseToken, r.AbandonedAt != nil} }

// Next returns the page, and the items that have come or changed since the last call, also if they left the page by that.
func (w *itemWatch) Next(ctx context.Context, db machine.DB) (p *admin.Page, changed []*machine.Record, err error) {
	if p, err = admin.List(ctx, db, w.Filter); err != nil {
		return nil, nil, err
	}
	now, gone := map[int64]sighting{}, maps.Clone(w.known)
	for _, r := range p.Items {
		now[r.ID] = sight(r)
		delete(gone, r.ID)
	}
	if len(gone) > 0 {
		if changed, err = inspect.Records(ctx, db, inspect.Filter{IDs: slices.Collect(maps.Keys(gone)), Limit: len(gone), Brief: w.Filter.Brief}); err != nil {
			return nil, nil, err
		}
	}
	changed = slices.DeleteFunc(append(changed, p.Items...), func(r *machine.Record) bool { return w.known[r.ID] == sight(r) })
	w.known = now
	return p, changed, nil
}
