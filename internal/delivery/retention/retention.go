package retention

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/machine"
)

// page is the number of rows that one transaction looks at.
const page = 1000

// leastPageCost is for how many items a nearly empty page counts, since it takes as many statements as a full one.
const leastPageCost = 50

// pageTimeout turns a database that doesn't respond into a failure that can be reported.
const pageTimeout = 5 * time.Minute

// paced calls step until it fails or has no more to do. Unless it hurries, that takes at most half of the time.
func paced(ctx context.Context, hurry bool, step func(context.Context) (more bool, err error)) error {
	for {
		began := time.Now()
		bounded, cancel := context.WithTimeout(ctx, pageTimeout)
		more, err := step(bounded)
		cancel()
		if err != nil || !more {
			return err
		}
		if hurry {
			continue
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
	Rule        purge.Retention        `json:"rule"` // another rule begins anew
	First       int64                  `json:"first"`
	Second      int64                  `json:"second"`
	Later       [len(laterLooks)]int64 `json:"later,omitzero"`
	Round       int64                  `json:"round"`
	Counted     int64                  `json:"counted"` // unconfirmed items, by the round so far
	Unconfirmed int64                  `json:"unconfirmed"`
}

// sweep is one call of Remove or Count.
type sweep struct {
	place
	store   purge.Store
	dry     bool // it only counts
	hurry   bool // it makes no pauses
	removed int64
	refused stuckrows.RowErrors
}

// walk counts the old items behind an id, removes those that are due, and moves the id past them. It ends at the items
// that were enqueued less than age before it began, or once it has seen limit items in vain, unless that is 0.
func (w *sweep) walk(ctx context.Context, age time.Duration, id *int64, limit int) (old Old, ended bool, err error) {
	began := time.Now()
	inVain := 0
	err = paced(ctx, w.hurry, func(ctx context.Context) (bool, error) {
		first, last, aged, err := w.store.AgedPage(ctx, age+time.Since(began), *id, page)
		if err != nil {
			return false, err
		}
		if first == 0 {
			*id = max(*id, w.First) // all items up to there are gone
		} else {
			*id = first - 1
		}
		if aged == 0 {
			ended = true
			return false, nil
		}
		removed, err := w.page(ctx, &old, first-1, last)
		w.removed += removed
		if err := w.refused.Keep(err); err != nil {
			return false, err
		}
		*id = last
		if removed == 0 {
			inVain += max(aged, leastPageCost)
		}
		return limit == 0 || inVain < limit, nil
	})
	return old, ended, err
}

// page adds the old items of one page to old, and removes those that are due.
func (w *sweep) page(ctx context.Context, old *Old, after, upTo int64) (removed int64, err error) {
	wide := w.Rule
	wide.Accepted = true
	found, err := w.store.Removable(ctx, wide, after, upTo)
	var due, unconfirmed int64
	for _, f := range found {
		if f.State == string(machine.Accepted) && !w.Rule.Accepted {
			unconfirmed += f.Items
		} else {
			due += f.Items
		}
	}
	if due > 0 && unconfirmed > 0 { // those keep the confirmed items of their packs
		found, err = w.store.Removable(ctx, w.Rule, after, upTo)
		due = 0
		for _, f := range found {
			due += f.Items
		}
	}
	old.Due += due
	old.Unconfirmed += unconfirmed
	if err != nil || due == 0 || w.dry {
		return 0, err
	}
	return w.store.Remove(ctx, w.Rule, after, upTo)
}

// Count counts the old items among the first most items, or among all if that is 0. It changes nothing.
func Count(ctx context.Context, store purge.Store, rule purge.Retention, most int) (Old, error) {
	w := sweep{Rule: rule, store: store, dry: true}
	old, _, err := w.walk(ctx, rule.Keep, new(int64), most)
	return old, err
}

// Attempts removes the attempts of all lanes that are older than keep, and returns how many, also if it fails.
func Attempts(ctx context.Context, store purge.Store, keep time.Duration) (removed int64, err error) {
	lanes, err := store.AttemptLanes(ctx)
	if len(lanes) == 0 {
		return 0, err
	}
	var from time.Time
	err = paced(ctx, false, func(ctx context.Context) (bool, error) {
		n, next, err := store.ForgetAttempts(ctx, lanes[0], keep, from, page)
		if removed, from = removed+n, next; n < page {
			lanes, from = lanes[1:], time.Time{}
		}
		return len(lanes) > 0, err
	})
	return removed, err
}
