package machine

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Lookup returns the status of items that a claim didn't return. An id that is missing from the result isn't visible
// yet, or was deleted.
func (s *Store) Lookup(ctx context.Context, c Claimer, ids []int64) ([]ItemStatus, error) {
	return s.statuses(ctx, "look up items", lookupSQL[c.Order], c.Exporter, ids)
}

var lookupSQL = ofOrders(func(o Order) string {
	return `
SELECT c.id, c.state, ` + dueIn + `, c.open AND NOT (true` + isFirst[o] + `)
  FROM weir.deliveries c
 WHERE c.id = ANY ($2::bigint[])
   AND c.exporter = $1`
})

// ItemStatus is the result of Lookup for one item.
type ItemStatus struct {
	ID    int64
	State State
	// DueIn is the time until the item can be claimed, by the database's clock; 0 or less if it can be claimed now. It
	// is meaningful only for open items.
	DueIn time.Duration
	// Behind reports that the item waits for an earlier one in its line.
	Behind bool
}

// dueIn returns seconds, and at most a year: a Duration can't hold every difference of timestamps, and certainly not
// infinity.
const dueIn = `extract(epoch FROM least(CASE state WHEN 'leased' THEN lease_expires_at ELSE next_attempt_at END,
                                    clock_timestamp() + interval '1 year') - clock_timestamp())::float8`

func (s *Store) statuses(ctx context.Context, step, sql string, args ...any) ([]ItemStatus, error) {
	return fetch.Fields(fetch.Rows(ctx, s.db, step, sql, args...), func(v *ItemStatus) []any {
		return []any{&v.ID, &v.State, (*secondsColumn)(&v.DueIn), &v.Behind}
	})
}

// SnapshotBounds returns which transactions may still hide rows. Every transaction that has written so far has an id
// below next, and all those below xmin have ended. The log may show a change before its transaction is visible: with
// synchronous replication, long before.
//
// The snapshot's own xmax can't serve as next. It is one above the highest id that has ended, and a transaction that
// hasn't may have a higher one. So SnapshotBounds takes an id itself, which costs one small record in the log.
func (s *Store) SnapshotBounds(ctx context.Context) (xmin, next uint64, err error) {
	err = fetch.Rows(ctx, s.db, "running transactions", `
SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint, pg_current_xact_id()::text::bigint`).One(&xmin, &next)
	return xmin, next, err
}

// nextDueSQL has the statement of each ordering policy. Of an ordered lane it reads only the first items of the lines.
var nextDueSQL = func() map[Order]string {
	const (
		when  = `CASE state WHEN 'leased' THEN lease_expires_at ELSE next_attempt_at END`
		items = `
SELECT c.id, state, ` + dueIn + `, false
  FROM `
		open = `weir.deliveries c
 WHERE exporter = $1
   AND open
   AND id >= $4
   AND ` + when + ` >= clock_timestamp() - $3 * interval '1 second'`
		// The same in a form that only the index of open items fits. After an ANALYZE during a backlog, the primary key
		// looks as cheap, and leads through all settled items.
		allOpen = `weir.deliveries c
 WHERE (exporter, id) >= ($1, $4)
   AND exporter <= $1
   AND open
   AND ` + when + ` >= clock_timestamp() - $3 * interval '1 second'`
		soonest = `
 ORDER BY ` + when + `
 LIMIT $2`
	)
	all := map[Order]string{
		"":          items + allOpen + soonest,
		BestEffort:  items + allOpen + soonest,
		StopTheLine: items + open + isFirst[StopTheLine] + soonest,
	}
	for o, l := range lines {
		all[o] = "WITH RECURSIVE " + l.heads("0") + items + ofHeads(`SELECT c.* FROM `+open) + soonest
	}
	return all
}()

// NextDue returns up to limit open items, in the order in which they become due. A relay that has just started needs
// them, since no change in the log will announce them. Items that have been due for longer than since are left out, as
// are those that wait behind others in their line.
func (s *Store) NextDue(ctx context.Context, c Claimer, since time.Duration, limit int) ([]ItemStatus, error) {
	return s.statuses(ctx, "items due next", nextDueSQL[c.Order], c.Exporter, limit, toSeconds(since), c.From)
}

// dueShow returns the columns from which an exporter makes an item's key. It leaves out large payloads, since it may
// return many items.
const dueShow = `)
SELECT o.id, o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode, o.mapping_version, o.identity, o.inserted_at,
       CASE WHEN pg_column_size(o.payload) <= 2000 THEN CASE WHEN octet_length(o.payload::text) <= 8192 THEN o.payload END END
  FROM due
  JOIN weir.outbox o USING (id)`

// dueSQL has the statements of each ordering policy that show what a claim would take.
var dueSQL = ofOrders(func(o Order) pair {
	return pair{dueByID(o, atHome("$2"), "$3") + dueShow, dueByScan(o, atHome("$2"), "$3", "$4") + dueShow}
})

// Due calls show for each of the items that Claim would claim, in the same order, and changes nothing. Large payloads are
// missing. The item is valid only during the call.
func (s *Store) Due(ctx context.Context, c Claimer, ids []int64, show func(*Item)) error {
	return s.due(ctx, c, dueSQL[c.Order].byID, show, ids)
}

// DueAfter is like Due, for the items that Sweep would claim.
func (s *Store) DueAfter(ctx context.Context, c Claimer, after int64, limit int, show func(*Item)) error {
	return s.due(ctx, c, dueSQL[c.Order].byScan, show, c.after(after), limit)
}

func (s *Store) due(ctx context.Context, c Claimer, sql string, show func(*Item), which ...any) error {
	if sql == "" {
		return fmt.Errorf("find due items: there is no order %q: use one of %q", c.Order, Orders)
	}
	args := append([]any{c.Exporter, s.home.History}, which...)
	if len(c.Others) > 0 {
		var err error
		if sql, args, err = c.leaving(sql, args); err != nil {
			return fmt.Errorf("find due items: %w", err)
		}
	}
	var it Item
	columns := []any{&it.ID, &it.Exporter, &it.TenantKey, &it.SubjectKind, &it.SubjectRef, &it.Account, &it.Mode,
		&it.MappingVersion, (*identityColumn)(&it.Identity), &it.InsertedAt, (*[]byte)(&it.Payload)}
	return fetch.Rows(ctx, s.db, "find due items", sql, args...).Each(columns, func() error {
		show(new(it))
		return nil
	})
}
