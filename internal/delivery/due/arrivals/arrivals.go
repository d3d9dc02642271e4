// Package arrivals finds new items in the table, for a relay whose stream is late or that has none.
//
// A Finder remembers which ids it hasn't seen, and reads only those, the newest first. So it reads each row once, and
// its cost depends neither on a backlog nor on the dead rows that an old snapshot keeps.
//
// It only saves time. What it misses, such as a commit from far below its first look, the stream or a sweep finds.
package arrivals

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// These are numbers of rows.
const (
	page     = 5000 // of one look
	lookBack = 1000 // below the highest known id, where a look begins: their transactions may have been running
	bulk     = 100  // a transaction with more is large: see Found.Bulk
)

// Finder finds the new items of some lanes. It is for one goroutine.
type Finder struct {
	DB    machine.DB
	Lanes []string
	// Slot is the replication slot whose use a poll reports, if any.
	Slot string

	unread    *unread // nil before the first look
	operation int64   // the latest in weir.operations
}

// Found is what a look has found in a lane.
type Found struct {
	Due    []int64 // the items of small transactions, oldest first
	Bulk   []int64 // those of large transactions, which a sweep would send oldest first
	Lowest int64   // the lowest id among the open items, due or not; 0 if there is none
}

// OfTransaction returns what a look would find of the due items that one transaction has enqueued in a lane.
func OfTransaction(ids []int64) Found {
	switch {
	case len(ids) == 0:
		return Found{}
	case len(ids) > bulk:
		return Found{Bulk: ids, Lowest: slices.Min(ids)}
	}
	return Found{Due: ids, Lowest: slices.Min(ids)}
}

// Reset forgets all ids, since they may be given out again.
func (f *Finder) Reset() { f.unread = nil }

// Announced tells of the highest id that the stream has shown. Much older rows needn't be read.
func (f *Finder) Announced(id int64) {
	if f.unread == nil {
		f.unread = unreadFrom(max(1, id-lookBack))
	}
	f.unread.skip(id - lookBack)
}

// A snapshot's xmax is one above the highest transaction id that has ended. Its age is its distance to the next id that
// the server gives out, and reading that takes none.
const lookSQL = `
SELECT pg_snapshot_xmin(s)::text::bigint,
       pg_snapshot_xmax(s)::text::bigint + age(pg_snapshot_xmax(s)::xid),
       coalesce(d.id, 0), coalesce(d.xmin, '0'), coalesce(d.lane, 0), coalesce(d.due, false), coalesce(d.old, false)
  FROM pg_current_snapshot() s
  LEFT JOIN (
       SELECT d.*
         FROM unnest($1::bigint[], $2::bigint[]) AS unread (low, high)
        CROSS JOIN LATERAL (
              SELECT id, xmin,
                     CASE WHEN open THEN array_position($3::text[], exporter) END AS lane,
                     state = 'pending' AND next_attempt_at <= clock_timestamp() AS due,
                     accepted_at < now() - interval '24 hours' AS old
                FROM weir.deliveries
               WHERE id BETWEEN unread.low AND unread.high
               ORDER BY id DESC
               LIMIT $4) d
        LIMIT $4) d ON true`

// row is a row of weir.deliveries.
type row struct {
	id          int64
	transaction uint32
	lane        int // counted from 1; 0 if it is settled, or another relay's
	due         bool
	old         bool // the gaps below it are those of packed or removed items, and not of running transactions
}

// Look reads a page of unread rows, and returns what it has found in each lane. more reports that the page was full.
func (f *Finder) Look(ctx context.Context) (found []Found, more bool, err error) {
	if f.unread == nil {
		if _, err := f.Poll(ctx, nil); err != nil {
			return nil, false, err
		}
	}
	var all []row
	var r row
	var xmin, next uint64
	lows, highs := f.unread.newestFirst()
	columns := []any{&xmin, &next, &r.id, &r.transaction, &r.lane, &r.due, &r.old}
	err = fetch.Rows(ctx, f.DB, "look for new items", lookSQL, lows, highs, f.Lanes, page).Each(columns, func() error {
		if r.id != 0 {
			all = append(all, r)
		}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	slices.SortFunc(all, func(a, b row) int { return cmp.Compare(a.id, b.id) })
	ids := make([]int64, len(all))
	var old int64
	for i, r := range all {
		ids[i] = r.id
		if r.old {
			old = r.id
		}
	}
	f.unread.read(ids)
	f.unread.closeBelow(old)
	more = len(all) == page
	if !more {
		f.unread.close(xmin, next, time.Now())
	}
	return f.byLane(all), more, nil
}

// byLane sorts rows, whose ids ascend, into their lanes.
func (f *Finder) byLane(all []row) []Found {
	sizes := map[uint32]int{}
	for _, r := range all {
		sizes[r.transaction]++
	}
	found := make([]Found, len(f.Lanes))
	for _, r := range all {
		if r.lane == 0 {
			continue
		}
		in := &found[r.lane-1]
		in.Lowest = cmp.Or(in.Lowest, r.id)
		switch {
		case !r.due:
		case sizes[r.transaction] > bulk:
			in.Bulk = append(in.Bulk, r.id)
		default:
			in.Due = append(in.Due, r.id)
		}
	}
	return found
}

// Polled is what a relay without a stream has to know besides the new items.
type Polled struct {
	// Floors has for each lane an id below which it has no open items, except for those that a look will find.
	Floors []int64
	// Older reports for each lane that it has an open item that no look will find. Only a sweep tells when that is due.
	Older []bool
	// Reopened reports that any item may be open: somebody has acted on items, or the newest ones are gone.
	Reopened bool
	// Unread reports that a look may find something.
	Unread bool
	// Highest is the id of the newest item, of any lane.
	Highest int64
	// Position is the end of the WAL. While it stays the same, nothing commits.
	Position uint64
	// SlotInUse reports that a process reads Finder.Slot.
	SlotInUse bool
	// Server changes with a restart, a failover or a restore.
	Server int32
}

// pollSQL compares the lane and the id as a pair, which only the index of open items can do. The primary key would lead
// through all settled ones.
const pollSQL = `
SELECT coalesce((SELECT id FROM weir.deliveries ORDER BY id DESC LIMIT 1), 0) AS highest,
       coalesce((SELECT id FROM weir.operations ORDER BY id DESC LIMIT 1), 0) AS operation,
       ARRAY(SELECT coalesce((SELECT d.id
                                FROM weir.deliveries d
                               WHERE d.open
                                 AND (d.exporter, d.id) >= (lane.name, lane.floor)
                                 AND d.exporter <= lane.name
                               ORDER BY d.exporter, d.id
                               LIMIT 1), 0)
               FROM unnest($1::text[], $2::bigint[]) WITH ORDINALITY AS lane (name, floor, place)
              ORDER BY lane.place) AS firsts,
       (pg_current_wal_insert_lsn() - '0/0')::bigint AS position,
       EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $3::text::name AND active) AS slot_in_use,
       hashtext(concat(pg_postmaster_start_time(), ` + machine.HistorySQL + `)) AS server`

// Poll reads the first open item of each lane, from its floor on.
func (f *Finder) Poll(ctx context.Context, floors []int64) (Polled, error) {
	type table struct {
		Highest   int64
		Operation int64
		Firsts    []int64
		Position  uint64
		SlotInUse bool
		Server    int32
	}
	rows, err := f.DB.Query(ctx, pollSQL, f.Lanes[:len(floors)], floors, f.Slot)
	tables, err := fetch.Collect(fetch.Of("look for open items", rows, err), pgx.RowToStructByName[table])
	if err != nil {
		return Polled{}, err
	}
	now := tables[0]
	p := Polled{Reopened: now.Operation != f.operation, Position: now.Position, SlotInUse: now.SlotInUse, Server: now.Server}
	p.Highest = now.Highest
	f.operation = now.Operation
	if f.unread != nil && now.Highest < f.unread.next()-1 {
		p.Reopened = true
		f.Reset()
	}
	if f.unread == nil {
		f.Announced(now.Highest)
	}
	for _, first := range now.Firsts {
		p.Floors = append(p.Floors, cmp.Or(first, now.Highest+1))
		p.Older = append(p.Older, first != 0 && first < f.unread.next())
	}
	p.Unread = now.Highest >= f.unread.next() || len(f.unread.spans) > 1
	return p, nil
}
