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

// Remove removes the items that are due, and returns how many, also if it fails. Items that the database refuses to
// remove stay, and the error names them.
func (l *Lane) Remove(ctx context.Context) (removed int64, err error) {
	kind := "retention/" + l.Rule.Lane
	var was place
	if err := l.Store.Recall(ctx, kind, &was); err != nil {
		return 0, err
	}
	if was.Rule != l.Rule {
		was = place{Rule: l.Rule}
	}
	w := sweep{place: was, store: l.Store}
	err = w.run(ctx)
	if l.Unconfirmed = max(w.Unconfirmed, w.Counted); len(w.refused) > 0 { // the next call tries them again
		w.First = min(w.First, w.refused[0].ID-1)
	}
	if w.place != was {
		err = errors.Join(err, l.Store.Remember(ctx, kind, w.place))
	}
	return w.removed, w.refused.Or(err)
}

// sweep is one call of Remove.
type sweep struct {
	place
	store   *machine.Store
	removed int64
	refused machine.RowErrors
}

func (w *sweep) run(ctx context.Context) error {
	rule, whole, idle := w.Rule, w.Round == 0, 0
	old, err := walk(ctx, w.store, rule, rule.Keep, w.Round, func(ctx context.Context, after, upTo, due int64) (bool, error) {
		n, err := w.remove(ctx, after, upTo, due)
		if w.Round = upTo; n == 0 {
			idle++
		}
		return idle < roundPages, err
	})
	if w.Counted += old.Unconfirmed; err != nil {
		return err
	}
	if idle < roundPages {
		if w.Unconfirmed, w.Counted, w.Round = w.Counted, 0, 0; whole {
			return nil
		}
	}
	if err := w.follow(ctx, &w.First, rule.Keep); err != nil {
		return err
	}
	return w.follow(ctx, &w.Second, rule.Keep+SettledWithin)
}

// follow goes on from an id to the items that are younger than age. Its last page may have such items, and comes again.
func (w *sweep) follow(ctx context.Context, id *int64, age time.Duration) error {
	_, err := walk(ctx, w.store, w.Rule, age, *id, func(ctx context.Context, after, upTo, due int64) (bool, error) {
		*id = after
		_, err := w.remove(ctx, after, upTo, due)
		return true, err
	})
	return err
}

func (w *sweep) remove(ctx context.Context, after, upTo, due int64) (int64, error) {
	if due == 0 {
		return 0, nil
	}
	n, err := w.store.Remove(ctx, w.Rule, after, upTo)
	w.removed += n
	return n, w.refused.Keep(err)
}
