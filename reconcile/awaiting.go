package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// weir.awaiting lists the accepted items by bucket. Each item is read once to be listed, and again when its bucket is
// compared. So a round reads what is new and what its budget allows to compare, however much waits.

const acceptedBetweenSQL = `
SELECT ` + columns + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.accepted_at > $2
   AND d.accepted_at <= $3
   AND d.accepted_at IS NOT NULL
   AND d.confirmed_at IS NULL
   AND d.state = 'accepted'
   AND d.exporter = $1`

// The end of the next portion of time. Several items may have been accepted in its last microsecond: all belong to it.
const portionEndSQL = `
SELECT CASE WHEN count(*) = $3 THEN max(accepted_at) ELSE $2 END
  FROM (SELECT d.accepted_at
          FROM weir.deliveries d
         WHERE d.accepted_at > $1
           AND d.accepted_at <= $2
           AND d.accepted_at IS NOT NULL
           AND d.confirmed_at IS NULL
         ORDER BY d.accepted_at
         LIMIT $3) AS next`

// enterAccepted lists the items that were accepted until limit. It starts over from time to time: items that the lane
// would not send may have become readable, and a commit may have taken longer than Grace. Starting over
// can't be spread over rounds or left to the audit of all items: only the lane's exporter knows an item's bucket, and a
// round that saw half of a bucket would report a false difference.
func (r *Reconciler) enterAccepted(ctx context.Context, t election, limit time.Time) error {
	var seen, end time.Time
	err := r.config.DB.QueryRow(ctx, `SELECT seen_until FROM weir.reconcilers WHERE exporter = $1`, r.config.Exporter).Scan(&seen)
	if err != nil {
		return fmt.Errorf("list accepted items: %w", err)
	}
	if !r.checked || t.number%cleanupInterval == 0 {
		unreadable, err := r.countUnreadable(ctx)
		if err != nil {
			return err
		}
		if unreadable > 0 || t.number%cleanupInterval == 0 {
			if err := r.writeEntries(ctx, seen, time.Time{}, nil, nil); err != nil {
				return err
			}
			seen = time.Time{}
		}
		r.checked = true
	}
	for ; seen.Before(limit); seen = end {
		if err := r.config.DB.QueryRow(ctx, portionEndSQL, seen, limit, r.config.MaxItems).Scan(&end); err != nil {
			return fmt.Errorf("list accepted items: %w", err)
		}
		buckets, unreadable, err := r.group(ctx, scope{}, acceptedBetweenSQL, r.config.Exporter, seen, end)
		if err != nil {
			return err
		}
		if err := r.writeEntries(ctx, seen, end, buckets, unreadable); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reconciler) countUnreadable(ctx context.Context) (n int64, err error) {
	err = r.config.DB.QueryRow(ctx, `
SELECT coalesce(sum(cardinality(items)), 0)::bigint FROM weir.awaiting WHERE exporter = $1 AND meter = ''`, r.config.Exporter).Scan(&n)
	return n, machine.Wrap("count unreadable items", err)
}

// writeEntries moves seen_until from one time to the next, and writes the entries in between. With a zero to, it
// removes all entries.
func (r *Reconciler) writeEntries(ctx context.Context, from, to time.Time, buckets map[Key]*bucket, unreadable []int64) error {
	err := pgx.BeginFunc(ctx, r.config.DB, func(tx pgx.Tx) error {
		tag, err := tx.Exec(ctx, `UPDATE weir.reconcilers SET seen_until = $3 WHERE exporter = $1 AND seen_until = $2`, r.config.Exporter, from, to)
		if err != nil {
			return err
		}
		if tag.RowsAffected() != 1 {
			return errors.New("another round is doing the same")
		}
		if to.IsZero() {
			_, err := tx.Exec(ctx, `DELETE FROM weir.awaiting WHERE exporter = $1`, r.config.Exporter)
			return err
		}
		var rows [][]any
		for k, b := range buckets {
			for _, p := range b.portions {
				rows = append(rows, []any{r.config.Exporter, k.Mode, k.Meter, k.Customer, k.Hour, b.oldest, idsOf(p.claims)})
			}
		}
		for part := range slices.Chunk(unreadable, portionSize) {
			rows = append(rows, []any{r.config.Exporter, r.config.Records.Mode(), "", "", time.Unix(0, 0).UTC(), to, part})
		}
		if len(rows) == 0 {
			return nil
		}
		_, err = tx.CopyFrom(ctx, pgx.Identifier{"weir", "awaiting"},
			[]string{"exporter", "mode", "meter", "customer", "hour", "oldest", "items"}, pgx.CopyFromRows(rows))
		return err
	})
	return machine.Wrap("list accepted items", err)
}

// Buckets that can't be compared, and drifts that aren't due, would otherwise fill the list for ever.
const waitingSQL = `
SELECT mode, meter, customer, hour, min(oldest), sum(cardinality(items))::bigint
  FROM weir.awaiting a
 WHERE exporter = $1
   AND meter <> ''
   AND meter <> ALL ($2::text[])
   AND hour < $3
   AND hour > greatest($5, now() - $6 * interval '1 second') -- or forgotten hours would fill the limit
   AND NOT EXISTS (
       SELECT FROM weir.drifts d
        WHERE (d.exporter, d.mode, d.meter, d.customer, d.hour) = (a.exporter, a.mode, a.meter, a.customer, a.hour)
          AND d.resolved_at IS NULL
          AND d.next_check_at > clock_timestamp())
 GROUP BY mode, meter, customer, hour
 ORDER BY min(oldest)
 LIMIT $4`

// waiting returns the buckets that have waited longest, without their items, and the number of items of each.
func (r *Reconciler) waiting(ctx context.Context, s scope) (map[Key]*bucket, map[Key]int64, error) {
	if len(r.warnedMeters()) > 0 { // they may have been created since
		if _, err := r.meters(ctx); err != nil {
			return nil, nil, err
		}
	}
	removed, err := machine.RemovedUntil(ctx, r.config.DB, r.config.Exporter)
	if err != nil {
		return nil, nil, err
	}
	rows, err := r.config.DB.Query(ctx, waitingSQL, r.config.Exporter, r.warnedMeters(), s.to, r.config.MaxItems, removed, r.config.Keep.Seconds())
	buckets, items := map[Key]*bucket{}, map[Key]int64{}
	var k Key
	var oldest time.Time
	var n int64
	err = machine.Each("read waiting buckets", rows, err, []any{&k.Mode, &k.Meter, &k.Customer, &k.Hour, &oldest, &n}, func() error {
		k.Hour = k.Hour.UTC()
		at(buckets, k).oldest = oldest
		items[k] = n
		return nil
	})
	return buckets, items, err
}

// afford returns the first of the requests: as many as the budget and MaxItems allow, but at least one.
func (r *Reconciler) afford(ctx context.Context, requests []request, items map[Key]int64, budget int) ([]request, error) {
	if len(requests) == 0 {
		return nil, nil
	}
	meters, err := r.meters(ctx)
	if err != nil {
		return nil, err
	}
	var out []request
	held := int64(0)
	for _, q := range requests {
		if m, ok := meters[q.meter]; !ok || m.Formula == "" {
			r.warnIncomparable(q.meter, ok)
			continue
		}
		for hour := q.from; hour < q.to; hour += 3600 {
			held += items[q.at(hour)]
		}
		if len(out) == budget || len(out) > 0 && held > int64(r.config.MaxItems) {
			break
		}
		out = append(out, q)
	}
	return out, nil
}

const entriesSQL = `
SELECT id, items
  FROM weir.awaiting
 WHERE exporter = $1
   AND mode = $2
   AND meter = $3
   AND customer = $4
   AND hour >= $5
   AND hour < $6`

// load reads the items of the buckets that the requests cover. It also returns the ids of their entries.
func (r *Reconciler) load(ctx context.Context, requests []request) (buckets map[Key]*bucket, entries []int64, err error) {
	buckets = map[Key]*bucket{}
	for _, q := range requests {
		rows, err := r.config.DB.Query(ctx, entriesSQL, r.config.Exporter, q.mode, q.meter, q.customer, time.Unix(q.from, 0), time.Unix(q.to, 0))
		var all, some []int64
		var id int64
		err = machine.Each("read waiting items", rows, err, []any{&id, &some}, func() error {
			entries, all = append(entries, id), append(all, some...)
			return nil
		})
		if err != nil {
			return nil, nil, err
		}
		slices.Sort(all)
		s := scope{meter: q.meter, customer: q.customer, from: time.Unix(q.from, 0), to: time.Unix(q.to, 0)}
		found, _, err := r.group(ctx, s, acceptedSQL, slices.Compact(all))
		if err != nil {
			return nil, nil, err
		}
		for k, b := range found {
			if k.Mode == q.mode {
				buckets[k] = b
			}
		}
	}
	return buckets, entries, nil
}

// removeFinished removes the entries whose items have all left accepted.
func (r *Reconciler) removeFinished(ctx context.Context, entries []int64) error {
	_, err := r.config.DB.Exec(ctx, `
DELETE FROM weir.awaiting a
 WHERE a.id = ANY ($1::bigint[])
   AND NOT EXISTS (
       SELECT FROM unnest(a.items) AS i (id)
         JOIN weir.deliveries d ON d.id = i.id
        WHERE d.state = $2)`, entries, string(machine.Accepted))
	return machine.Wrap("remove finished entries", err)
}
