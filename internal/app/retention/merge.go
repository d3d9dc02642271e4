package retention

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file finds the windows to merge. machine.Store.Merge decides which of them may be.

// mergedAtOnce is about how many items one transaction merges. A page at the start of an hour has the first item of each
// busy window, and so may stand for millions.
const mergedAtOnce = 5 * page

// firstItem is the first item of a window.
type firstItem struct {
	ID    int64
	Items int // of the window, at most
}

// firstItemsSQL returns the confirmed first items of the lane $3 with ids in ($1, $2], if their windows may have more.
const firstItemsSQL = `
SELECT o.id, w.items
  FROM (SELECT id, tenant_key,
               regexp_match(subject_ref, '^([a-z0-9_]+?)/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/') AS named
          FROM (SELECT * FROM weir.outbox WHERE id > $1 AND id <= $2 OFFSET 0) page
         WHERE exporter = $3 AND subject_kind = 'window' AND subject_ref LIKE '%/1'
           AND (SELECT state = 'confirmed' FROM weir.deliveries WHERE id = page.id)
        OFFSET 0) o, LATERAL (
       SELECT max(revision) AS items
         FROM weir.windows
        WHERE (source, tenant_key, meter) = (named[1], o.tenant_key, named[2])
          AND from_at >= named[3]::timestamptz AND from_at < named[3]::timestamptz + interval '1 second') w
 WHERE w.items > 1
 ORDER BY o.id`

// mergeWindows merges the windows whose first items a statement returns, in the order of their ids.
func (w *sweep) mergeWindows(ctx context.Context, sql string, args ...any) (removed int64, err error) {
	bounded, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	windows, err := fetch.Structs[firstItem](bounded, w.db, "find windows to merge", sql, args...)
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
func together(windows []firstItem) int {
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

// lateHoursSQL returns the hours of the lane $1 in which items were confirmed from $2 to $3, if that was over $4 after
// the hour began.
const lateHoursSQL = `
SELECT DISTINCT hour
  FROM (SELECT * FROM weir.buckets WHERE updated_at BETWEEN $2 AND $3 OFFSET 0) b
 WHERE exporter = $1 AND updated_at - hour > $4::interval
 ORDER BY 1`

// lateFirstItemsSQL returns the first items of the windows of the hour $4 whose customers have had such a confirmation.
const lateFirstItemsSQL = `
SELECT o.id, (whole).revision
  FROM (SELECT w AS whole
          FROM weir.windows w
         WHERE date_bin('1 hour', from_at, '2000-01-01 00:00:00+00') = $4 AND revision > 1
           AND (destination ->> 'customer' IN (
               SELECT customer
                 FROM (SELECT * FROM weir.buckets WHERE hour = $4 OFFSET 0) b
                WHERE exporter = $1 AND updated_at BETWEEN $2 AND $3)) IS TRUE -- by a hash, which no join may use
        OFFSET 0) w,
       LATERAL (SELECT * FROM weir.address(whole) OFFSET 0) a,
       LATERAL (SELECT id
                  FROM weir.outbox
                 WHERE identity = weir.identity((whole).tenant_key, 'window', ref || '/1', $1, address ->> 'account',
                                                address ->> 'mode', a.mapping_version)
                 LIMIT 1) o
 ORDER BY o.id`

// mergeConfirmedLate merges the windows whose items were confirmed too late for their first look. It comes back to them
// once, since an item that was also accepted late may still be cancelled.
func (w *sweep) mergeConfirmedLate(ctx context.Context) error {
	now, err := fetch.Value[time.Time](ctx, w.db, "read the database's time", `SELECT now()`)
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
		hours, err := fetch.Values[time.Time](ctx, w.db, "find late confirmations",
			lateHoursSQL, w.Rule.Lane, from, to, w.Rule.Keep-delay-commitsWithin)
		if err != nil {
			return err
		}
		for _, hour := range hours {
			removed, err := w.mergeWindows(ctx, lateFirstItemsSQL, w.Rule.Lane, from, to, hour)
			w.removed += removed
			if err != nil {
				return err
			}
		}
	}
	w.Confirmed = now.Unix()
	return nil
}
