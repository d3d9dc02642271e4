package ledger

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file finds the windows whose items retention may merge. It needs no Records.

// FirstItem is the first item of a window.
type FirstItem struct {
	ID    int64
	Items int // of the window, at most
}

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

// FirstItems returns the confirmed first items with ids in (after, upTo], in order, if their windows may have more.
func (p Part) FirstItems(ctx context.Context, after, upTo int64) ([]FirstItem, error) {
	return fetch.Structs[FirstItem](ctx, p.DB, "find windows to merge", firstItemsSQL, after, upTo, p.Lane)
}

const lateHoursSQL = `
SELECT DISTINCT hour
  FROM (SELECT * FROM weir.buckets WHERE updated_at BETWEEN $2 AND $3 OFFSET 0) b
 WHERE exporter = $1 AND updated_at - hour > $4::interval
 ORDER BY 1`

// HoursConfirmedLate returns the hours whose items were last confirmed between two times, at more than some age.
func (p Part) HoursConfirmedLate(ctx context.Context, from, to time.Time, age time.Duration) ([]time.Time, error) {
	return fetch.Values[time.Time](ctx, p.DB, "find late confirmations", lateHoursSQL, p.Lane, from, to, age)
}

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
                  FROM weir.by_identity(weir.identity(
                       (whole).tenant_key, 'window', ref || '/1', $1, address ->> 'account',
                       address ->> 'mode', a.mapping_version))
                 LIMIT 1) o
 ORDER BY o.id`

// FirstItemsConfirmed is FirstItems for the windows of an hour, of the customers with a confirmation between two times.
func (p Part) FirstItemsConfirmed(ctx context.Context, from, to, hour time.Time) ([]FirstItem, error) {
	return fetch.Structs[FirstItem](ctx, p.DB, "find windows to merge", lateFirstItemsSQL, p.Lane, from, to, hour)
}

const mergeableSQL = `
SELECT sum(greatest(revision % 1000000 - 1, 0)) * 86400 -- a failover adds a million
       / greatest(60, date_part('epoch', now() - min(min(coalesce(first_at, from_at))) OVER ()))
  FROM weir.windows
 WHERE date_bin('1 hour', from_at, '2000-01-01 00:00:00+00')
       = ANY (ARRAY(SELECT date_bin('1 hour', now(), '2000-01-01Z') - n * interval '1 hour' FROM generate_series(0, 23) n))
   AND destination ->> 'lane' = $1 AND destination ? 'meter' AND aggregate NOT IN ('max', 'unique')
 GROUP BY destination ->> 'customer', destination ->> 'meter'
 ORDER BY 1 DESC`

// MergeableADay returns how many items merging would remove in a day for each customer and meter, the busiest first. It
// goes by the windows of the last 24 hours.
func (p Part) MergeableADay(ctx context.Context) ([]float64, error) {
	return fetch.Values[float64](ctx, p.DB, "estimate the items of each customer", mergeableSQL, p.Lane)
}
