package retention

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/purge"
)

// Lane removes the items of one lane. It is for one goroutine.
//
// Millions of old items may stay: those of other lanes, and those that nothing confirms. So a Lane looks at an item when
// it was enqueued as long ago as the rule keeps it, and a few times later. Each look goes on from where it stopped, so
// it passes a removed row only once. For what they all miss, a round goes through all old items, a few pages at a time.
type Lane struct {
	Store purge.Store
	Rule  purge.Retention
	// Interval is the time between two parts of the round, and the longest Pause. With 0, each call does a part.
	Interval time.Duration
	// Unconfirmed is Old.Unconfirmed as of the last round, or of the current one if that has found more.
	Unconfirmed int64

	roundAt time.Time
	pace    pace
}

// SettledWithin is how long after they were enqueued nearly all items are settled.
const SettledWithin = 24 * time.Hour

// laterLooks are the delays of further looks, for items that a backlog or an outage has held up. A lane leaves out those
// that are short beside its keep.
var laterLooks = [...]time.Duration{
	time.Minute, 5 * time.Minute, 20 * time.Minute, 90 * time.Minute, 6 * time.Hour, 3 * 24 * time.Hour, 8 * 24 * time.Hour,
}

// roundPages is how many pages without anything to remove a round reads at one call.
const roundPages = 10

// Remove removes the items that are due, and returns how many, also if it fails. Items that the database refuses to
// remove stay, and the error names them.
func (l *Lane) Remove(ctx context.Context) (removed int64, err error) {
	began := time.Now()
	removed, err = l.sweep(ctx)
	l.pace.note(began, time.Since(began), removed)
	return removed, err
}

// Pause returns how long to wait before the next call of Remove.
func (l *Lane) Pause() time.Duration { return l.pace.pause(min(l.Interval, l.Rule.Keep/10)) }

func (l *Lane) sweep(ctx context.Context) (removed int64, err error) {
	kind := "retention/" + l.Rule.Lane
	var was place
	if err := audit.Recall(ctx, l.Store.DB, kind, &was); err != nil {
		return 0, err
	}
	if was.Rule != l.Rule {
		was = place{Rule: l.Rule}
	}
	w := sweep{place: was, store: l.Store, hurry: l.pace.fallsBehind}
	sawAll := false
	if time.Since(l.roundAt) >= l.Interval {
		sawAll, err = w.round(ctx)
		if err == nil {
			l.roundAt = time.Now()
		}
	}
	if !sawAll { // also after a failure, since only the round can time out on what an old snapshot keeps
		followErr := w.follow(ctx)
		if err == nil {
			err = followErr
		}
	}
	if l.Unconfirmed = max(w.Unconfirmed, w.Counted); len(w.refused) > 0 { // the next call tries them again
		w.First = min(w.First, w.refused[0].ID-1)
	}
	if w.place != was {
		err = errors.Join(err, audit.Remember(ctx, l.Store.DB, kind, w.place))
	}
	return w.removed, w.refused.Or(err)
}

// round does the next part of the round, and reports whether that was all of it.
func (w *sweep) round(ctx context.Context) (sawAll bool, err error) {
	fromStart := w.Round == 0
	old, ended, err := w.walk(ctx, w.Rule.Keep, &w.Round, roundPages*page)
	w.Counted += old.Unconfirmed
	if !ended {
		return false, err
	}
	if fromStart && w.removed > 0 {
		w.First = w.Round
	}
	// No look may stay ahead of the old items, as it would after the ids have begun anew.
	w.First = min(w.First, w.Round)
	w.Second = min(w.Second, w.Round)
	for i := range w.Later {
		w.Later[i] = min(w.Later[i], w.Round)
	}
	w.Unconfirmed = w.Counted
	w.Counted = 0
	w.Round = 0
	return fromStart, nil
}

// follow takes each look from where it stopped to the items that are too young for it.
func (w *sweep) follow(ctx context.Context) error {
	if _, _, err := w.walk(ctx, w.Rule.Keep, &w.First, 0); err != nil {
		return err
	}
	for i, delay := range laterLooks {
		if delay < w.Rule.Keep/10 {
			continue
		}
		if _, _, err := w.walk(ctx, w.Rule.Keep+delay, &w.Later[i], 0); err != nil {
			return err
		}
	}
	_, _, err := w.walk(ctx, w.Rule.Keep+SettledWithin, &w.Second, 0)
	return err
}
