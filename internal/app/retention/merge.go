package retention

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// This file finds the windows to merge. purge.Store.Merge decides which of them may be.

// mergedAtOnce is about how many items one transaction merges. A page at the start of an hour has the first item of each
// busy window, and so may stand for millions.
const mergedAtOnce = 5 * page

func (w *sweep) sent() ledger.Part { return ledger.Part{DB: w.store.DB, Lane: w.Rule.Lane} }

// mergePage merges the windows that begin on a page.
func (w *sweep) mergePage(ctx context.Context, after, upTo int64) (removed int64, err error) {
	return w.mergeWindows(ctx, func(ctx context.Context) ([]ledger.FirstItem, error) {
		return w.sent().FirstItems(ctx, after, upTo)
	})
}

// mergeWindows merges the windows whose first items find returns.
func (w *sweep) mergeWindows(ctx context.Context, find func(context.Context) ([]ledger.FirstItem, error)) (removed int64, err error) {
	bounded, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	windows, err := find(bounded)
	if err != nil || len(windows) == 0 {
		return 0, err
	}
	err = paced(ctx, false, func(ctx context.Context) (more bool, err error) {
		n := together(windows)
		merged, err := w.store.Merge(ctx, w.Rule.Lane, w.Rule.Keep, windows[0].ID-1, windows[n-1].ID)
		removed += merged
		windows = windows[n:]
		return len(windows) > 0, err
	})
	return removed, err
}

// together returns how many of the first windows one transaction takes.
func together(windows []ledger.FirstItem) int {
	items := 0
	for i, w := range windows {
		items += w.Items
		if i > 0 && (items > mergedAtOnce || w.ID-windows[0].ID > page) {
			return i
		}
	}
	return len(windows)
}

const (
	// invoicedWithin is the age at which a month's invoice has confirmed nearly all items.
	invoicedWithin = 36 * 24 * time.Hour
	// cancellableFor is how long a window stays whole after one of its items was accepted.
	cancellableFor = 24 * time.Hour
	// commitsWithin is more than a confirmation takes to commit.
	commitsWithin = time.Minute
)

// mergeConfirmedLate merges the windows whose items were confirmed too late for their first look. It comes back to them
// once, since an item that was also accepted late may still be cancelled.
func (w *sweep) mergeConfirmedLate(ctx context.Context) error {
	now, err := fetch.Value[time.Time](ctx, w.store.DB, "read the database's time", `SELECT now()`)
	if err != nil {
		return err
	}
	if w.Confirmed == 0 { // no window has had its first look yet
		w.Confirmed = now.Unix()
		return nil
	}
	for _, delay := range []time.Duration{0, cancellableFor} {
		from := time.Unix(w.Confirmed, 0).Add(-delay - commitsWithin)
		to := now.Add(-delay)
		hours, err := w.sent().HoursConfirmedLate(ctx, from, to, w.Rule.Keep-delay-commitsWithin)
		if err != nil {
			return err
		}
		for _, hour := range hours {
			removed, err := w.mergeWindows(ctx, func(ctx context.Context) ([]ledger.FirstItem, error) {
				return w.sent().FirstItemsConfirmed(ctx, from, to, hour)
			})
			w.removed += removed
			if err != nil {
				return err
			}
		}
	}
	w.Confirmed = now.Unix()
	return nil
}
