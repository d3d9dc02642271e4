package torture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// A strike of make torture is one fault that has to hit at its moment. These functions wait for moments, and repeat
// strikes that missed.

// errMissed is returned if a strike waited too long for its moment, because something else failed too. The strike is
// repeated. If it never hits, its seed fails: otherwise the seed would pass without having tested it.
var errMissed = errors.New("missed its moment")

// moment limits the wait for a strike's moment.
const moment = 3 * time.Second

// persistence is how long a strike that misses is repeated.
const persistence = 30 * time.Second

// slowestStart takes its place until relays have sent their first item. With the race detector on a busy machine, their
// start alone can take longer than persistence.
const slowestStart = 90 * time.Second

// persist repeats f while it returns errMissed. Its time begins again when relays become able to send: after their first
// start, and after a copy was adopted.
func (w *world) persist(ctx context.Context, f func() error) error {
	for begun := time.Now(); ; {
		err := f()
		for _, ready := range []*time.Time{w.provider.firstItem.Load(), w.adopted.Load()} {
			if ready != nil && ready.After(begun) {
				begun = *ready
			}
		}
		limit := persistence
		if w.provider.firstItem.Load() == nil {
			limit = slowestStart
		}
		if !errors.Is(err, errMissed) || time.Since(begun) > limit {
			return err
		}
		w.journal.note("again: %v", err)
		if err := wait.For(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// aim returns an item for a strike. It has its own customer and key, so that it waits for no other item.
func (w *world) aim() Item {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.aimed++
	ref := fmt.Sprintf("%d/aim-%d", w.plan.Seed, w.aimed)
	return Item{Ref: ref, Customer: fmt.Sprintf("cus_aim_%d", w.aimed), Meter: meters[0], Value: w.aimed, At: w.plan.At, Live: w.plan.Live}
}

// until polls a condition for at most moment, and returns errMissed if that was too short.
func until(ctx context.Context, yes func(context.Context) bool) error {
	bounded, cancel := context.WithTimeout(ctx, moment)
	defer cancel()
	err := poll(bounded, func() bool { return yes(bounded) })
	if err != nil && ctx.Err() == nil {
		return missed(err)
	}
	return err
}

// untilTrue is until for a query.
func (w *world) untilTrue(ctx context.Context, sql string, args ...any) error {
	return until(ctx, func(ctx context.Context) (yes bool) {
		err := w.db().QueryRow(ctx, sql, args...).Scan(&yes)
		return err == nil && yes
	})
}

// missed marks an error as errMissed.
func missed(err error) error { return fmt.Errorf("%w: %w", errMissed, err) }

// poll calls yes often until it returns true.
func poll(ctx context.Context, yes func() bool) error {
	return wait.Until(ctx, 2*time.Millisecond, func() (bool, error) { return yes(), nil })
}
