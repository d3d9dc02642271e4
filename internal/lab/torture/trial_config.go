package torture

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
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
	if err := w.delivers(ctx, w.aimAt("cus_first", 1, 1)); err != nil {
		return err
	}
	standby, production := w.relays[0], w.relays[1:]
	if err := w.reconfigure(ctx, standby, laneConfig{null: true}); err != nil {
		return err
	}
	for _, r := range production {
		if err := r.stop(); err != nil {
			return err
		}
	}
	items := w.aimAt("cus_restart", 20, 20)
	if err := w.commit(ctx, &Transaction{Items: items}); err != nil {
		return err
	}
	if err := wait.For(ctx, takeover); err != nil {
		return err
	}
	if err := w.are(ctx, items, machine.Pending); err != nil {
		return err
	}
	for _, r := range production {
		if err := r.start(); err != nil {
			return err
		}
	}
	if err := w.become(ctx, items, machine.Accepted); err != nil {
		return err
	}
	return w.reconfigure(ctx, standby, w.lane)
}

// reconfigure restarts a relay with other settings for the lane, and waits until it is at work.
func (w *world) reconfigure(ctx context.Context, r *relay, lane laneConfig) error {
	if err := r.stop(); err != nil {
		return err
	}
	if err := r.configure(lane); err != nil {
		return err
	}
	if err := r.start(); err != nil {
		return err
	}
	return w.atWork(ctx, r)
}
