// Package retention removes old items and attempts beside a running relay, a page at a time.
//
// It walks the items from the lowest id until they are too young, so it reads nothing of a table's busy end. Each page
// is a transaction, and is followed by a pause as long as it took. Package machine decides which rows may go, in the
// statement that deletes them: so relays may walk at the same time, and a walk may end anywhere.
//
// Items are deleted, and not dropped in partitions as raw usage is. A unique index of a partitioned table must contain the
// partition's key, so with partitions by time the same identity could be enqueued, and billed, once in each. And one item
// that waits for a person would keep its whole partition, and that of its attempts.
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

// walk counts the old items behind the id after, and calls visit for each page until that returns false. It ends at the
// items that were enqueued less than age ago.
func walk(ctx context.Context, store *machine.Store, rule machine.Retention, age time.Duration, after int64,
	visit func(ctx context.Context, after, upTo, due int64) (bool, error)) (old Old, err error) {
	wide := rule
	wide.Accepted = true
	err = paced(ctx, func(ctx context.Context) (bool, error) {
		upTo, err := store.Aged(ctx, age, after, page)
		if upTo == 0 {
			return false, err
		}
		found, err := store.Removable(ctx, wide, after, upTo)
		if err != nil {
			return false, err
		}
		var due int64
		for _, f := range found {
			if f.State == string(machine.Accepted) && !rule.Accepted {
				old.Unconfirmed += f.Items
			} else {
				due += f.Items
			}
		}
		old.Due += due
		more, err := visit(ctx, after, upTo, due)
		after = upTo
		return more, err
	})
	return old, err
}

// Count counts the old items among the first most items, or among all if that is 0. It changes nothing.
func Count(ctx context.Context, store *machine.Store, rule machine.Retention, most int) (Old, error) {
	seen := 0
	return walk(ctx, store, rule, rule.Keep, 0, func(context.Context, int64, int64, int64) (bool, error) {
		seen += page
		return most == 0 || seen < most, nil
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
