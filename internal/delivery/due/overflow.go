package due

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/machine"
)

// A claim with a machine.Overflow takes any number of items that may overflow. So those need no turns, and this file sorts
// only the others.

// SortedFor reports whether items of one of the meters wait for the turns of their keys.
func (l *Lane) SortedFor(meters []string) bool {
	return len(meters) > 0 && l.queue.WaitsFor(func(key string) bool {
		_, meter, _ := strings.Cut(key, "\x00")
		return slices.Contains(meters, meter)
	})
}

// MissedOrLeft is Missed for such a claim. The items that it has left out wait for the turns of their keys.
func (l *Lane) MissedOrLeft(ctx context.Context, store *machine.Store, claimant machine.Claimer, wakes map[int64]Wake, filter Filter) error {
	l.config.Events.Missed(l.queue.Again(wakes, time.Now()))
	if len(wakes) == 0 {
		return nil
	}
	err := store.Due(ctx, claimant, slices.Collect(maps.Keys(wakes)), func(it *machine.Item) {
		l.queueForTurn(it, wakes[it.ID])
		delete(wakes, it.ID)
	})
	if err != nil {
		return err
	}
	return l.LookUp(ctx, wakes, filter)
}

// OfferPage reads a sweep's next page, of up to n items. It passes those that may overflow to claim, if there are any.
func (l *Lane) OfferPage(ctx context.Context, store *machine.Store, n int, mayOverflow func(*machine.Item) bool, claim func([]Wake) error) error {
	return l.ReadPage(ctx, l.config.Claimant(), n, func(claimant machine.Claimer, after int64) (found int, last int64, err error) {
		var offered []Wake
		err = store.DueAfter(ctx, claimant, after, n, func(it *machine.Item) {
			found++
			last = it.ID
			switch w := (Wake{ID: it.ID, Swept: true}); {
			case l.queue.HasTurn(it.ID) || l.config.Refused(it.ID):
			case it.Payload == nil || mayOverflow(it): // a large payload isn't read
				offered = append(offered, w)
			default:
				l.queueForTurn(it, w)
			}
		})
		if err == nil && len(offered) > 0 {
			err = claim(offered)
		}
		return found, last, err
	})
}
