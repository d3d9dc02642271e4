package reconcile

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/core/sums"
	"github.com/weir-relay/weir/machine"
)

// Source is the settings of a reconciler as a sums.Source.
type Source Config

// Clearer implements sums.Source. It takes DB, Exporter, Owner and Logger from the lane.
func (c Source) Clearer(lane sums.Lane) (sums.Clearer, error) {
	c.DB = lane.DB
	c.Exporter = lane.Name
	c.Owner = lane.Owner
	c.Logger = lane.Logger
	r, err := New(Config(c))
	if err != nil {
		return nil, err
	}
	return clearer{r, c}, nil
}

// clearer is a Reconciler as a relay needs it.
type clearer struct {
	*Reconciler
	given Source // without the defaults
}

func (c clearer) Bills(item *machine.Item) (time.Time, bool) {
	usage, sendable := c.lane.Config.Records.Usage(item)
	return usage.At, sendable && usage.Cancels == nil
}

func (c clearer) Others() (others []sums.Other, every time.Duration) {
	all := c.lane.Config.Databases
	if all[0].Label != c.lane.Config.Label {
		return nil, 0
	}
	for _, d := range all[1:] {
		there := c.given
		there.Label = d.Label
		there.PeriodEnds = d.PeriodEnds
		lane := sums.Lane{Name: there.Exporter, DB: d.DB, Owner: there.Owner, Logger: there.Logger}
		others = append(others, sums.Other{Label: d.Label, DB: d.DB, Clearer: func() (sums.Clearer, error) { return there.Clearer(lane) }})
	}
	return others, c.lane.Config.Interval
}

// Clear asks the provider about the old items of the lane in Config.DB, as sums.Clearer says.
//
// ORDER: the time is read, then the provider is asked, then weir's own rows are read.
func (r *Reconciler) Clear(ctx context.Context, store *machine.Store, age machine.Age) (sums.Cleared, error) {
	return r.oldItems.Clear(ctx, store, age)
}

// ClearShared is as sums.Clearer says.
func (r *Reconciler) ClearShared(ctx context.Context, store *machine.Store, age machine.Age) (sums.Cleared, error) {
	return r.oldItems.ClearShared(ctx, store, age)
}
