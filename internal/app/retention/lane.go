package retention

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/machine"
)

// Lane removes the items of one lane. It is for one goroutine.
//
// Millions of old items may stay: those of other lanes, and those that nothing confirms. So a Lane looks at an item when
// it was enqueued as long ago as the rule keeps it, and again SettledWithin later. For items that were settled later
// still, a round goes through all old items, a few pages at each call.
type Lane struct {
	Store *machine.Store
	Rule  machine.Retention
	// Unconfirmed is Old.Unconfirmed as of the last round, or of the current one if that has found more.
	Unconfirmed int64
}

// SettledWithin is how long after they were enqueued nearly all items are settled.
const SettledWithin = 24 * time.Hour

// roundPages is how many pages without anything to remove a round reads at one call.
const roundPages = 10

// Remove removes the items that are due, and returns how many, also if it fails. Items that the database refuses to
// remove stay, and the error names them.
func (l *Lane) Remove(ctx context.Context) (removed int64, err error) {
	return l.sweep(ctx, "retention/", false)
}

// Merge is machine.Store.Merge for all of a lane's windows that are due.
func Merge(ctx context.Context, db machine.DB, lane string, age time.Duration) (removed int64, err error) {
	l := Lane{Store: machine.NewStore(db, machine.DefaultPolicy()), Rule: machine.Retention{Lane: lane, Keep: age}}
	return l.sweep(ctx, "merge/", true)
}

func (l *Lane) sweep(ctx context.Context, kind string, merge bool) (removed int64, err error) {
	kind += l.Rule.Lane
	var was place
	if err := l.Store.Recall(ctx, kind, &was); err != nil {
		return 0, err
	}
	if was.Rule != l.Rule {
		was = place{Rule: l.Rule}
	}
	w := sweep{place: was, store: l.Store, merge: merge}
	err = w.run(ctx)
	if l.Unconfirmed = max(w.Unconfirmed, w.Counted); len(w.refused) > 0 { // the next call tries them again
		w.First = min(w.First, w.refused[0].ID-1)
	}
	if w.place != was {
		err = errors.Join(err, l.Store.Remember(ctx, kind, w.place))
	}
	return w.removed, w.refused.Or(err)
}

func (w *sweep) run(ctx context.Context) error {
	whole := w.Round == 0
	idle := 0
	old, err := w.walk(ctx, w.Rule.Keep, w.Round, func(_, upTo, removed int64) bool {
		if w.Round = upTo; removed == 0 {
			idle++
		}
		return idle < roundPages
	})
	if w.Counted += old.Unconfirmed; err != nil {
		return err
	}
	if idle < roundPages {
		if w.Unconfirmed, w.Counted, w.Round = w.Counted, 0, 0; whole {
			return nil
		}
	}
	if err := w.follow(ctx, &w.First, w.Rule.Keep); err != nil {
		return err
	}
	return w.follow(ctx, &w.Second, w.Rule.Keep+SettledWithin)
}

// follow goes on from an id to the items that are younger than age. Its last page may have such items, and comes again.
func (w *sweep) follow(ctx context.Context, id *int64, age time.Duration) error {
	_, err := w.walk(ctx, age, *id, func(after, _, _ int64) bool {
		*id = after
		return true
	})
	return err
}
