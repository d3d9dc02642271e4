package torture

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/machine"
)

// These trials show that a second configuration loses no item.

// rollingDeploy gives one relay after the other a new mapping version. Producers use it as soon as the first one is at
// work.
func (w *world) rollingDeploy(ctx context.Context) error {
	deployed := laneConfig{nextVersion: true}
	if err := w.reconfigure(ctx, w.relays[0], deployed); err != nil {
		return err
	}
	items := w.aimAt("cus_deploy", 20, 20)
	for i := range items {
		items[i].NextVersion = true
	}
	for _, it := range items { // one by one, so that every relay claims some
		if err := w.commit(ctx, &Transaction{Items: []Item{it}}); err != nil {
			return err
		}
	}
	if err := w.become(ctx, items, machine.Accepted); err != nil {
		return err
	}
	for _, r := range w.relays[1:] {
		if err := w.reconfigure(ctx, r, deployed); err != nil {
			return err
		}
	}
	w.lane = deployed
	return w.newOperator()
}

// takeover is longer than a relay that stands by needs to take over a lane.
const takeover = 2500 * time.Millisecond

// nullStandby restarts production while a relay stands by whose lane accepts items without sending them.
func (w *world) nullStandby(ctx context.Context) error {
	standby, production := w.relays[0], w.relays[1:]
	first, items := w.aimAt("cus_first", 1, 1), w.aimAt("cus_restart", 20, 20)
	return script.InTurn(
		func() error { return w.delivers(ctx, first) },
		func() error { return w.reconfigure(ctx, standby, laneConfig{null: true}) },
		func() error { return each(production, (*relay).stop) },
		func() error { return w.commit(ctx, &Transaction{Items: items}) },
		func() error { return wait.For(ctx, takeover) },
		func() error { return w.are(ctx, items, machine.Pending) },
		func() error { return each(production, (*relay).start) },
		func() error { return w.become(ctx, items, machine.Accepted) },
		func() error { return w.reconfigure(ctx, standby, w.lane) },
	)
}

// reconfigure restarts a relay with other settings for the lane, and waits until it is at work.
func (w *world) reconfigure(ctx context.Context, r *relay, lane laneConfig) error {
	configure := func() error { return r.configure(lane) }
	return script.InTurn(r.stop, configure, r.start, func() error { return w.atWork(ctx, r) })
}
