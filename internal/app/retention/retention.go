package retention

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// page is the number of rows that one transaction looks at.
const page = 1000

// pageTimeout turns a database that doesn't respond into a failure that can be reported.
const pageTimeout = 5 * time.Minute

// paced calls step until it fails or has no more to do, for at most half of the time.
func paced(ctx context.Context, step func(context.Context) (more bool, err error)) error {
	for {
		began := time.Now()
		bounded, cancel := context.WithTimeout(ctx, pageTimeout)
		more, err := step(bounded)
		cancel()
		if err != nil || !more {
			return err
		}
		if err := wait.For(ctx, time.Since(began)); err != nil {
			return err
		}
	}
}

// Old counts the items of a lane that were settled longer ago than the lane keeps them.
type Old struct {
	Due         int64 `json:"due"`         // the lane's rule removes them
	Unconfirmed int64 `json:"unconfirmed"` // accepted ones that stay, since the rule asks for a confirmation
}

// place is how far all relays have come in a lane, so that a start reads nothing again. The ids are those behind which
// the next pages begin.
type place struct {
	Rule        machine.Retention `json:"rule"` // another rule begins anew
	First       int64             `json:"first"`
	Second      int64             `json:"second"`
	Round       int64             `json:"round"`
	Counted     int64             `json:"counted"` // unconfirmed items, by the round so far
	Unconfirmed int64             `json:"unconfirmed"`
}

// sweep is one call of Remove, Merge or Count.
type sweep struct {
	place
	store   *machine.Store
	dry     bool // it only counts
	merge   bool // it only merges
	removed int64
	refused machine.RowErrors
}

// walk counts the old items behind the id after, removes those that are due, and calls more after each page until that
// returns false. It ends at the items that were enqueued less than age ago.
func (w *sweep) walk(ctx context.Context, age time.Duration, after int64,
	more func(after, upTo, removed int64) bool) (old Old, err error) {
	err = paced(ctx, func(ctx context.Context) (bool, error) {
		upTo, err := w.store.Aged(ctx, age, after, page)
		if upTo == 0 {
			return false, err
		}
		removed, err := w.page(ctx, &old, after, upTo)
		w.removed += removed
		goOn := more(after, upTo, removed)
		after = upTo
		return goOn, w.refused.Keep(err)
	})
	return old, err
}

// page adds the old items of one page to old, and removes those that are due.
func (w *sweep) page(ctx context.Context, old *Old, after, upTo int64) (removed int64, err error) {
	if w.merge {
		return w.store.Merge(ctx, w.Rule.Lane, w.Rule.Keep, after, upTo)
	}
	wide := w.Rule
	wide.Accepted = true
	found, err := w.store.Removable(ctx, wide, after, upTo)
	before := old.Due
	for _, f := range found {
		if f.State == string(machine.Accepted) && !w.Rule.Accepted {
			old.Unconfirmed += f.Items
		} else {
			old.Due += f.Items
		}
	}
	if err != nil || old.Due == before || w.dry {
		return 0, err
	}
	return w.store.Remove(ctx, w.Rule, after, upTo)
}

// Count counts the old items among the first most items, or among all if that is 0. It changes nothing.
func Count(ctx context.Context, store *machine.Store, rule machine.Retention, most int) (Old, error) {
	seen := 0
	w := sweep{place: place{Rule: rule}, store: store, dry: true}
	return w.walk(ctx, rule.Keep, 0, func(_, _, _ int64) bool {
		seen += page
		return most == 0 || seen < most
	})
}

// Attempts removes the attempts of all lanes that are older than keep, and returns how many, also if it fails.
func Attempts(ctx context.Context, store *machine.Store, keep time.Duration) (removed int64, err error) {
	lanes, err := store.AttemptLanes(ctx)
	if len(lanes) == 0 {
		return 0, err
	}
	var from time.Time
	err = paced(ctx, func(ctx context.Context) (bool, error) {
		n, next, err := store.ForgetAttempts(ctx, lanes[0], keep, from, page)
		if removed, from = removed+n, next; n < page {
			lanes, from = lanes[1:], time.Time{}
		}
		return len(lanes) > 0, err
	})
	return removed, err
}
