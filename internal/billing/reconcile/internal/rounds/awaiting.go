package rounds

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// weir.awaiting lists the accepted items of a database by bucket. Each item is read once to be listed, and again when its
// bucket is compared. So a round reads what is new and what its budget allows to compare, however much waits.
//
// Invariant: every item that was accepted up to weir.reconcilers.seen_until is listed, or has left accepted.

// listedAtOnce is how many items are read in one portion.
const listedAtOnce = 10_000

// unlisted has the items that are about to be listed. It gathers several portions: with thousands of busy customers, a
// portion has only one or two items of each bucket.
type unlisted struct {
	records    lane.Records
	buckets    map[lane.Key]*newEntry
	unreadable []int64 // the items that the lane would not send with its current configuration
	elsewhere  []int64 // those of another mode or account: see elsewhere.go
	items      int
}

// newEntry is a row for weir.awaiting.
type newEntry struct {
	lane.Key
	oldest time.Time
	items  []int64
}

func (u *unlisted) add(e *ledger.Entry) {
	u.items++
	if wentElsewhere(u.records, e) {
		u.elsewhere = append(u.elsewhere, e.ID)
		return
	}
	if e.Kind == ledger.Unreadable {
		u.unreadable = append(u.unreadable, e.ID)
		return
	}
	if u.buckets == nil {
		u.buckets = map[lane.Key]*newEntry{}
	}
	k := lane.KeyOf(e)
	entry := u.buckets[k]
	if entry == nil {
		entry = &newEntry{Key: k, oldest: e.Accepted}
		u.buckets[k] = entry
	}
	entry.oldest = ledger.Earlier(entry.oldest, e.Accepted)
	entry.items = append(entry.items, e.ID)
}

// full reports whether it is time to write the entries. An item takes only its id here, and a bucket 400 bytes.
func (u *unlisted) full(c *lane.Config) bool {
	return u.items >= 5*c.MaxItems || len(u.buckets) >= listedAtOnce
}

// The end of the next portion of time. Several items may have been accepted in its last microsecond: all belong to it.
const portionEndSQL = `
SELECT least(CASE WHEN count(*) = $3 THEN max(accepted_at) ELSE $2 END,
             (SELECT accepted_until FROM weir.packs WHERE unconfirmed > 0 AND accepted_until > $1 ORDER BY 1 OFFSET $3 / 100 LIMIT 1))
  FROM (SELECT d.accepted_at
          FROM weir.deliveries d
         WHERE d.accepted_at > $1
           AND d.accepted_at <= $2
           AND d.accepted_at IS NOT NULL
           AND d.confirmed_at IS NULL
         ORDER BY d.accepted_at
         LIMIT $3) AS next`

// seenSQL compares with the present, since a round that began after this one may have listed items beyond this one's start.
const seenSQL = `SELECT seen_until, seen_until > clock_timestamp() FROM weir.reconcilers WHERE exporter = $1`

// enterAccepted lists the items that were accepted until Shard.Limit. While such an acceptance may still commit, it lists
// nothing and takes Shard.Limit back instead: the buckets of the later items then count as in flight.
func enterAccepted(ctx context.Context, d *lane.Shard, relisted map[string]int64) error {
	var seen, end time.Time
	var clockWasSetBack bool
	err := d.DB.QueryRow(ctx, seenSQL, d.Config.Exporter).Scan(&seen, &clockWasSetBack)
	if err != nil {
		return fetch.Wrap("list accepted items", err)
	}
	if err := relistUnreadable(ctx, d, relisted); err != nil {
		return err
	}
	if clockWasSetBack { // new items may be dated before seen
		if err := startOver(ctx, d, seen); err != nil {
			return err
		}
		seen = time.Time{}
	}
	if open, err := awaitWriters(ctx, d); err != nil {
		return err
	} else if len(open) > 0 {
		d.Config.Logger.Warn("reconcile: newly accepted items wait for a transaction that changes weir.deliveries", "database", d.Label, "transactions", open)
		d.Limit = ledger.Earlier(d.Limit, seen)
		return nil
	}
	for ; seen.Before(d.Limit); seen = end {
		found := unlisted{records: d.Config.Records}
		for end = seen; end.Before(d.Limit) && !found.full(&d.Config); {
			after := end
			if err := d.DB.QueryRow(ctx, portionEndSQL, after, d.Limit, min(listedAtOnce, d.Config.MaxItems)).Scan(&end); err != nil {
				return fetch.Wrap("list accepted items", err)
			}
			if err := d.Changes(ctx, ledger.Awaiting(after.Add(time.Microsecond)).Until(end), found.add); err != nil {
				return err
			}
		}
		if err := writeEntries(ctx, d, found, end, moveSeenSQL, d.Config.Exporter, seen, end); err != nil {
			return err
		}
	}
	return nil
}

// writersSQL returns the transactions that may be accepting items, of all or of $1. Every role sees all locks. A
// transaction that writes to weir.outbox is a producer's: it may last long, and accepts nothing.
const writersSQL = `
SELECT ARRAY(SELECT virtualtransaction
               FROM pg_locks
              WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
                AND relation IN ('weir.deliveries'::regclass, 'weir.outbox'::regclass)
                AND mode = 'RowExclusiveLock'
                AND ($1::text[] IS NULL OR virtualtransaction = ANY ($1))
              GROUP BY virtualtransaction
             HAVING bool_and(relation = 'weir.deliveries'::regclass))`

// awaitWriters waits about a second for the transactions that may be accepting items now. It returns those that remain.
func awaitWriters(ctx context.Context, d *lane.Shard) (open []string, err error) {
	for pause := 5 * time.Millisecond; ; pause *= 2 {
		if err := d.DB.QueryRow(ctx, writersSQL, open).Scan(&open); err != nil || len(open) == 0 || pause > time.Second {
			return open, fetch.Wrap("look for open transactions", err)
		}
		if err := wait.For(ctx, pause); err != nil {
			return nil, err
		}
	}
}

var errListing = errors.New("another round is doing the same")

const (
	moveSeenSQL = `UPDATE weir.reconcilers SET seen_until = $3 WHERE exporter = $1 AND seen_until = $2`
	unlistSQL   = `DELETE FROM weir.awaiting WHERE id = $1`
)

// startOver empties the list.
func startOver(ctx context.Context, d *lane.Shard, seen time.Time) error {
	return fetch.Wrap("list accepted items", pgx.BeginFunc(ctx, d.DB, func(tx pgx.Tx) error {
		if err := lane.Fenced(ctx, tx, errListing, moveSeenSQL, d.Config.Exporter, seen, time.Time{}); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, `DELETE FROM weir.awaiting WHERE exporter = $1`, d.Config.Exporter)
		return err
	}))
}

// writeEntries writes entries, if the fence changes its row. The unreadable items were accepted until a time.
func writeEntries(ctx context.Context, d *lane.Shard, found unlisted, until time.Time, fence string, args ...any) error {
	var rows []newEntry
	for k, b := range found.buckets {
		for part := range slices.Chunk(b.items, lane.PortionSize) {
			rows = append(rows, newEntry{Key: k, oldest: b.oldest, items: part})
		}
	}
	for part := range slices.Chunk(found.unreadable, lane.PortionSize) {
		rows = append(rows, newEntry{Key: lane.Series{Mode: d.Config.Records.Mode()}.At(0), oldest: until, items: part})
	}
	for part := range slices.Chunk(found.elsewhere, lane.PortionSize) {
		rows = append(rows, newEntry{Key: lane.Series{Mode: elsewhere}.At(0), oldest: d.Limit, items: part})
	}
	slices.SortFunc(rows, func(a, b newEntry) int { return a.oldest.Compare(b.oldest) }) // rounds take them by id
	values := pgx.CopyFromSlice(len(rows), func(i int) ([]any, error) {
		e := rows[i]
		return []any{d.Config.Exporter, e.Mode, e.Meter, e.Customer, e.Hour, e.oldest, e.items}, nil
	})
	return fetch.Wrap("list accepted items", pgx.BeginFunc(ctx, d.DB, func(tx pgx.Tx) error {
		if err := lane.Fenced(ctx, tx, errListing, fence, args...); err != nil || len(rows) == 0 {
			return err
		}
		_, err := tx.CopyFrom(ctx, pgx.Identifier{"weir", "awaiting"},
			[]string{"exporter", "mode", "meter", "customer", "hour", "oldest", "items"}, values)
		return err
	}))
}

const entrySQL = `
SELECT items, oldest, mode, meter, oldest < now() - $2 * interval '1 second'
  FROM weir.awaiting
 WHERE id = $1`

// relist lists the items of an entry as the lane reads them now, unless it can read none and they are listed as such.
func relist(ctx context.Context, d *lane.Shard, entry int64) error {
	var items []int64
	var oldest time.Time
	var mode, meter string
	var tooOld bool
	err := d.DB.QueryRow(ctx, entrySQL, entry, d.Config.Keep.Seconds()).Scan(&items, &oldest, &mode, &meter, &tooOld)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	} else if err != nil {
		return fetch.Wrap("read waiting items", err)
	}
	if mode == elsewhere && tooOld {
		if err := confirmElsewhere(ctx, d, items); err != nil {
			return err
		}
	}
	found := unlisted{records: d.Config.Records}
	err = d.Changes(ctx, ledger.Accepted(items), found.add)
	unchanged := found.unreadable
	if mode == elsewhere {
		unchanged = found.elsewhere
	}
	if err != nil || meter == "" && len(unchanged) == len(items) {
		return err
	}
	if err := writeEntries(ctx, d, found, oldest, unlistSQL, entry); !errors.Is(err, errListing) {
		return err
	}
	return nil // another round has done it, or an invoice has confirmed the items
}

// UnreadableSQL has the entries of unreadable items. The modes let it use the index.
const UnreadableSQL = `weir.awaiting WHERE exporter = $1 AND mode IN ('live', 'test', $2) AND meter = ''`

// toRelistSQL returns the entries without a meter after $3, those of elsewhere that are older than $4 seconds, and those
// that were written while the lane had the other mode, $5.
const toRelistSQL = `
SELECT id FROM ` + UnreadableSQL + ` AND id > $3
 UNION ALL
SELECT id FROM weir.awaiting
 WHERE exporter = $1 AND mode = '` + elsewhere + `' AND (id > $3 OR oldest < now() - $4 * interval '1 second')
 UNION ALL
SELECT id FROM weir.awaiting WHERE exporter = $1 AND mode = $5 AND meter > ''
 ORDER BY id`

// relistUnreadable reads each entry of unreadable items once in a process: the configuration changes only with a restart.
func relistUnreadable(ctx context.Context, d *lane.Shard, relisted map[string]int64) error {
	entries, err := fetch.Values[int64](ctx, d.DB, "find unreadable items", toRelistSQL,
		d.Config.Exporter, d.Config.Records.Mode(), relisted[d.Label], d.Config.Keep.Seconds(), otherMode(d.Config.Records))
	for _, id := range entries {
		if err := relist(ctx, d, id); err != nil {
			return err
		}
		relisted[d.Label] = max(relisted[d.Label], id)
	}
	return err
}

// FinishedSQL is the condition that all items of o, an entry, have left accepted.
const FinishedSQL = `(NOT EXISTS (
       SELECT FROM unnest(o.items) AS i (id)
         JOIN weir.deliveries d ON d.id = ANY (ARRAY[i.id])
        WHERE d.state = 'accepted')
   AND NOT EXISTS (SELECT FROM weir.packed(o.items) WHERE state = 'accepted'))`

// removeFinished removes those of the entries whose items have all left accepted.
func removeFinished(ctx context.Context, d *lane.Shard, entries []int64) error {
	if len(entries) == 0 {
		return nil
	}
	_, err := d.DB.Exec(ctx, `DELETE FROM weir.awaiting o WHERE o.id = ANY ($1::bigint[]) AND `+FinishedSQL, entries)
	return fetch.Wrap("remove finished items from weir.awaiting", err)
}
