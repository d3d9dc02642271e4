package machine

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Deprecated: use StateCounts.
type Tally = StateCounts

// Deprecated: use Removable.
type Resting = Removable

// Deprecated: use ItemStatus.
type Sight = ItemStatus

// Deprecated: removals are announced by rows of weir.removals, not by messages with this prefix.
const RemovedPrefix = "weir.removed"

// Deprecated: use FormatTable.
func String() string { return FormatTable() }

// current moves the values of deprecated fields to their successors.
func (p Policy) current() Policy {
	p.BackoffBase, p.BackoffMax, p.MaxAttempts = cmp.Or(p.Base, p.BackoffBase), cmp.Or(p.Cap, p.BackoffMax), cmp.Or(p.Attempts, p.MaxAttempts)
	return p
}

// Deprecated: use Removable.
func (s *Store) Resting(ctx context.Context, r Retention, after, upTo int64) ([]Resting, error) {
	return s.Removable(ctx, r, after, upTo)
}

// Deprecated: use SnapshotBounds.
func (s *Store) Running(ctx context.Context) (xmin, next uint64, err error) {
	return s.SnapshotBounds(ctx)
}

// Deprecated: use Lookup.
func (s *Store) Look(ctx context.Context, ids []int64) ([]Sight, error) {
	return s.statuses(ctx, "look up items",
		`SELECT id, state, `+expand("due_in", variant{}, nil)+`, false FROM weir.deliveries WHERE id = ANY ($1::bigint[])`, ids)
}

// Deprecated: use NextDue.
func (s *Store) Upcoming(ctx context.Context, exporter string, limit int) ([]Sight, error) {
	const century = 100 * 365 * 24 * time.Hour
	return s.NextDue(ctx, Claimer{Exporter: exporter}, century, limit)
}

// Deprecated: use Survey.
func (s *Store) Attention(ctx context.Context, exporters []string) (map[string]int64, error) {
	survey, err := s.Survey(ctx, exporters)
	if err != nil {
		return nil, err
	}
	waiting := map[string]int64{}
	for exporter, states := range survey.Attention {
		for _, n := range states {
			waiting[exporter] += n
		}
	}
	return waiting, nil
}

// newestSQL names the exporter in an array, so that only the index of open items has its order. The primary key would
// lead through all settled ones. A comparison of (exporter, id) as a row wouldn't end the scan at the id.
const newestSQL = `
SELECT c.id, (c.state = 'pending' AND c.next_attempt_at <= clock_timestamp()
              OR c.state = 'leased' AND c.lease_expires_at < clock_timestamp())
             AND c.xmin IS DISTINCT FROM (SELECT xmin FROM weir.deliveries WHERE id = $3)
  FROM weir.deliveries c
 WHERE c.open
   AND c.exporter = ANY (ARRAY[$1::text])
   AND c.id > $2
 ORDER BY c.exporter DESC, c.id DESC
 LIMIT $4`

// Newest reads an exporter's newest open items with ids above after, at most limit. It returns those that are due,
// oldest first, except for those that committed together with the item bulk. highest is after for the next call.
//
// Deprecated: use DueAfter. Relays find their newest items themselves.
func (s *Store) Newest(ctx context.Context, exporter string, after, bulk int64, limit int) (due []int64, highest int64, err error) {
	var id int64
	var wanted bool
	highest = after
	rows := fetch.Rows(ctx, s.db, "find the newest items", newestSQL, exporter, after, bulk, limit)
	err = rows.Each([]any{&id, &wanted}, func() error {
		if highest = max(highest, id); wanted {
			due = append(due, id)
		}
		return nil
	})
	slices.Reverse(due)
	return due, highest, err
}

// StillOpen returns those of the ids whose items are pending or leased.
//
// Deprecated: use StillOld.
func (s *Store) StillOpen(ctx context.Context, ids []int64) ([]int64, error) {
	return s.changed(ctx, "find open items", `SELECT id FROM weir.deliveries WHERE id = ANY ($1::bigint[]) AND open`, ids)
}

// Ids follow the time of insertion closely enough. Both ends of a page count, so one item with a wrong time hides none.
const agedSQL = `
SELECT p.last
  FROM (SELECT min(id) AS first, max(id) AS last FROM (SELECT id FROM weir.outbox WHERE id > $1 ORDER BY id LIMIT $2) o) p
 WHERE (SELECT min(inserted_at) FROM weir.outbox WHERE id = ANY (ARRAY[p.first, p.last])) < clock_timestamp() - $3 * interval '1 second'`

// Aged returns the last id of the n items behind the id after, or 0 if they were all enqueued less than age ago.
//
// Deprecated: use AgedPage, which also says where the items begin.
func (s *Store) Aged(ctx context.Context, age time.Duration, after int64, n int) (upTo int64, err error) {
	last, err := s.changed(ctx, "find old items", agedSQL, after, n, toSeconds(age))
	if len(last) == 0 {
		return 0, err
	}
	return last[0], err
}
