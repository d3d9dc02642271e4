package torture

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// playBlow plays a plan with a blow, ends all faults, and asks the judge.
func (w *world) playBlow(ctx context.Context) {
	w.weather()
	stop := w.trickle(ctx)
	w.strikes(ctx, w.plan.Tracks[0])
	if stop(); w.failed() {
		return
	}
	w.weather()
	w.revive()
	if err := w.adopt(ctx); err != nil {
		w.fail("adopt: %w", err)
	}
	w.journal.note("all faults are over")
	err := wait.For(ctx, 2*time.Second)
	if err == nil {
		err = w.burst(ctx, 40, true)
	}
	if err != nil {
		w.fail("producers can't enqueue any more: %w", err)
	}
	w.checkPromises(ctx, w.arena.options.Patience)
	w.checkLargeCustomer(ctx, w.arena.options.Patience)
	if !w.failed() && w.plan.Days > 0 {
		if err := w.morning(ctx); err != nil {
			w.fail("the next day: %w", err)
		}
		w.checkPromises(ctx, w.arena.options.Patience)
	}
	w.checkLogs()
}

// morning lets a day pass, and then weir recover settles the items that the provider's sums decide.
func (w *world) morning(ctx context.Context) error {
	if err := w.dayLater(ctx); err != nil {
		return err
	}
	var shown struct{ Token string }
	if err := w.weir(ctx, &shown, "recover"); err != nil {
		return err
	}
	if shown.Token != "" {
		if _, err := w.command(ctx, nil, "recover", "--yes", shown.Token, "--may-bill-twice", "--actor", person, "--reason", "the sums prove it"); err != nil {
			return err
		}
	}
	return wait.For(ctx, 2*time.Second)
}
