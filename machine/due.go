package machine

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Lookup returns the status of items that a claim didn't return. An id that is missing from the result isn't visible
// yet, or was deleted.
func (s *Store) Lookup(ctx context.Context, c Claimer, ids []int64) ([]ItemStatus, error) {
	sql, args := s.laneStatement(c, "lookup", variant{order: c.Order}, []parameter{{"exporter", c.Exporter}, {"ids", ids}})
	return s.statuses(ctx, "look up items", sql, args...)
}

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

func (s *Store) statuses(ctx context.Context, step, sql string, args ...any) ([]ItemStatus, error) {
	return fetch.Fields(fetch.Rows(ctx, s.db, step, sql, args...), func(v *ItemStatus) []any {
		return []any{&v.ID, &v.State, (*secondsColumn)(&v.DueIn), &v.Behind}
	})
}

// SnapshotBounds returns the range of transactions whose rows may still be invisible. Every transaction that has
// written so far has an id below next, and all transactions below xmin have ended. A relay needs this because the WAL
// can show a commit before the transaction is visible to queries: with synchronous replication, long before.
//
// The snapshot's own xmax can't serve as next. It is one above the highest id that has ended, and a running transaction
// may have a higher id. So SnapshotBounds allocates a transaction id itself, which costs one small WAL record.
func (s *Store) SnapshotBounds(ctx context.Context) (xmin, next uint64, err error) {
	err = fetch.Rows(ctx, s.db, "list the running transactions", `
SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint, pg_current_xact_id()::text::bigint`).One(&xmin, &next)
	return xmin, next, err
}

// NextDue returns up to limit open items, in the order in which they become due. A relay that has just started needs
// them, since no change in the WAL will announce them. It leaves out items that have been due for longer than since,
// and items that wait behind others in their line.
func (s *Store) NextDue(ctx context.Context, c Claimer, since time.Duration, limit int) ([]ItemStatus, error) {
	if c.Heads == nil {
		return s.nextDue(ctx, c, "next_due", since, limit)
	}
	next, err := s.nextDue(ctx, c, "next_due_among_heads", since, limit)
	if err != nil || c.HeadsEnd == 0 {
		return next, err
	}
	c.From = max(c.From, c.HeadsEnd)
	rest, err := s.nextDue(ctx, c, "next_due", since, limit)
	if err != nil {
		return nil, err
	}
	next = append(next, rest...)
	slices.SortStableFunc(next, func(a, b ItemStatus) int { return cmp.Compare(a.DueIn, b.DueIn) })
	return next[:min(len(next), limit)], nil
}

func (s *Store) nextDue(ctx context.Context, c Claimer, part string, since time.Duration, limit int) ([]ItemStatus, error) {
	sql, args := s.laneStatement(c, part, variant{order: c.Order}, []parameter{
		{"exporter", c.Exporter},
		{"limit", limit},
		{"since_seconds", toSeconds(since)},
		{"from", c.From},
		c.headsAfter(0),
	})
	return s.statuses(ctx, "find the items that are due next", sql, args...)
}

// OthersTried reports whether any relay has attempted one of the lane's oldest open items, apart from the given ids.
func (s *Store) OthersTried(ctx context.Context, c Claimer, ids []int64) (tried bool, err error) {
	part := "others_tried"
	if c.Heads != nil {
		part = "others_tried_among_heads"
	}
	sql, args := s.laneStatement(c, part, variant{order: c.Order}, []parameter{
		{"exporter", c.Exporter},
		{"from", c.From},
		{"ids", ids},
		c.headsAfter(0),
	})
	err = fetch.Rows(ctx, s.db, "look for other items that have had an attempt", sql, args...).One(&tried)
	return tried, err
}

// Due calls show for each of the items that Claim would claim, in the same order, and changes nothing. Large payloads
// are left out. The item is valid only during the call of show.
func (s *Store) Due(ctx context.Context, c Claimer, ids []int64, show func(*Item)) error {
	return s.due(ctx, c, "show_due_by_id", show, parameter{"ids", ids})
}

// DueAfter is like Due, for the items that Sweep would claim.
func (s *Store) DueAfter(ctx context.Context, c Claimer, after int64, limit int, show func(*Item)) error {
	if c.amongHeads(after) {
		return s.due(ctx, c, "show_due_by_scan_among_heads", show, c.headsAfter(after), parameter{"limit", limit})
	}
	return s.due(ctx, c, "show_due_by_scan", show, parameter{"after", c.after(after)}, parameter{"limit", limit})
}

func (s *Store) due(ctx context.Context, c Claimer, part string, show func(*Item), which ...parameter) error {
	if err := c.Order.check(); err != nil {
		return fmt.Errorf("find due items: %w", err)
	}
	v := variant{order: c.Order, others: len(c.Others) > 0}
	parameters := append([]parameter{{"exporter", c.Exporter}, {"history", s.home.History}}, which...)
	if v.others {
		scopes, err := c.scopes()
		if err != nil {
			return fmt.Errorf("find due items: %w", err)
		}
		parameters = append(parameters, scopes)
	}
	if c.Routing.Overflow != nil {
		parameters = c.Routing.apply(&v, s.home, parameters)
	}
	sql, args := s.laneStatement(c, part, v, parameters)
	var it Item
	columns := []any{&it.ID, &it.Exporter, &it.TenantKey, &it.SubjectKind, &it.SubjectRef, &it.Account, &it.Mode,
		&it.MappingVersion, (*fetch.Digest)(&it.Identity), &it.InsertedAt, &it.OrderKey, &it.Source, &it.Untried,
		(*[]byte)(&it.Payload)}
	return fetch.Rows(ctx, s.db, "find due items", sql, args...).Each(columns, func() error {
		show(new(it))
		return nil
	})
}
