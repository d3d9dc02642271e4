package torture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/machine"
)

// flow commits items of a few customers until stop is called.
func (w *world) flow(ctx context.Context) (stop func() error) {
	return script.Repeat(ctx, 0, 100*time.Millisecond, func() error {
		return w.commit(ctx, &Transaction{Items: w.aimAt("cus_steady", 4, 4)})
	})
}

// aimAt returns n items, which go round so many customers whose names begin with prefix.
func (w *world) aimAt(prefix string, customers, n int) []Item {
	items := make([]Item, n)
	for i := range items {
		items[i] = w.aim()
		items[i].Customer = fmt.Sprintf("%s_%d", prefix, i%customers)
	}
	return items
}

// trialPatience limits the steps of a trial for which weir promises no time.
const trialPatience = 20 * time.Second

// within waits until wrong returns nil. If that takes too long, it returns the last error.
func within(ctx context.Context, d time.Duration, wrong func() error) error {
	err := script.Insist(ctx, 50*time.Millisecond, script.Past(time.Now().Add(d)), wrong)
	return fetch.Wrap(fmt.Sprint("after ", d), err)
}

// atWork waits until the current processes of relays are in weir.relays, and some relay streams.
func (w *world) atWork(ctx context.Context, relays ...*relay) error {
	return within(ctx, trialPatience, func() error {
		for _, r := range relays {
			var there bool
			err := w.db().QueryRow(ctx, `
SELECT EXISTS (SELECT FROM weir.relays WHERE owner = $1) AND seen_at IS NOT NULL FROM weir.home`, owner(r.index, r.now())).Scan(&there)
			if err != nil || !there {
				return fmt.Errorf("relay %d is not at work (%v)", r.index, err)
			}
		}
		if w.streamer(ctx) == nil {
			return errors.New("nobody streams")
		}
		return nil
	})
}

// delivers commits items, and waits until they are accepted.
func (w *world) delivers(ctx context.Context, items []Item) error {
	if err := w.commit(ctx, &Transaction{Items: items}); err != nil {
		return err
	}
	return w.become(ctx, items, machine.Accepted)
}

// become waits until all items are in a state.
func (w *world) become(ctx context.Context, items []Item, state machine.State) error {
	return within(ctx, trialPatience, func() error { return w.are(ctx, items, state) })
}

// are returns an error unless all items are in a state.
func (w *world) are(ctx context.Context, items []Item, state machine.State) error {
	var others int
	var example string
	err := w.db().QueryRow(ctx, `
SELECT count(*), coalesce(min(concat_ws(' ', 'item', id, 'is', state, quarantine_reason, last_error)), '')
  FROM weir.items
 WHERE subject_ref = ANY ($1) AND state <> $2`, refs(items), state).Scan(&others, &example)
	if err == nil && others > 0 {
		err = fmt.Errorf("%d of %d items are not %s: %s", others, len(items), state, example)
	}
	return err
}

func refs(items []Item) []string {
	all := make([]string, len(items))
	for i, it := range items {
		all[i] = it.Ref
	}
	return all
}

// reaches waits until an item is in a state.
func (w *world) reaches(ctx context.Context, it Item, state machine.State) error {
	return until(ctx, func(ctx context.Context) bool {
		_, now := w.token(ctx, it)
		return now == string(state)
	})
}
