package machine

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// weir can't detect every copy of a database. So a row that says "unsent" only proves that this copy hasn't sent the
// item: another copy may have. That is harmless while the billing provider still remembers the item's identifier, and
// so ignores the duplicate. After that time the item is called old. An old item is sent only after it has been cleared:
// by the provider's sums, if they show that it never arrived, or by an operator.

// The codes in last_error of old items.
const (
	// CodeAwaitingSums: the item is pending, and a relay is asking the provider about it. It is also the Wait.Reason.
	CodeAwaitingSums = "awaiting_sums"
	// CodeUnverified: the item is uncertain, since the provider's sums can't tell whether it has the item.
	CodeUnverified = "unverified"
	// CodeAlreadyCounted: the item is uncertain, since the provider's sum seems to contain it.
	CodeAlreadyCounted = "already_counted"
)

// Age has what is needed to decide whether an item in a billing provider's lane is old.
type Age struct {
	// Memory is how long the provider is guaranteed to remember an identifier.
	Memory time.Duration
	// Absent is Home.Absent.
	Absent Span
	// LostUntil is Home.LostUntil.
	LostUntil time.Time
	// MayOverflow reports whether a relay may have sent an item through the provider's event stream (see Route). It is
	// nil if the lane always uses the same route.
	MayOverflow func(*Item) bool
}

// LostRoute reports whether the item may have been sent before a failover that lost commits, by another route than the
// relay would choose now. The provider would then not recognise the duplicate, however recent the item is. So the item
// must be cleared like an old one, once the provider has had time to count what was sent before the failover. used is
// the same as for Exposed.
func (a Age) LostRoute(it *Item, used func() time.Time) bool {
	if a.MayOverflow == nil || a.LostUntil.IsZero() || it.Route != NoRoute {
		return false
	}
	exposed := cmp.Or(it.ClearedAt, it.InsertedAt).Before(a.LostUntil)
	if !exposed && !it.ClearedAt.After(it.InsertedAt) {
		at := used()
		exposed = !at.IsZero() && at.Before(a.LostUntil)
	}
	return exposed && a.MayOverflow(it)
}

// Exposed returns the earliest time at which another copy of the database may have sent the item. Usually that is when
// the item was inserted, or the time that Clear or Backdate has recorded.
//
// It can be earlier. While no relay worked in this database, another copy may have enqueued usage that this copy
// enqueues only later: a window of raw usage, or an item that a producer reports again. So the time of the usage counts
// too. used returns that time, or zero if it is unknown.
//
// If Memory is at least 12 hours, the result is rounded down to the hour, so that the items of an hour become old
// together. Otherwise weir would send some of them, and then be unable to tell those from the rest in the provider's
// sum.
func (a Age) Exposed(it *Item, used func() time.Time) time.Time {
	if it.ClearedAt.After(it.InsertedAt) {
		return it.ClearedAt
	}
	since := cmp.Or(it.ClearedAt, it.InsertedAt)
	if absent := a.Absent; !absent.To.IsZero() && absent.From.Before(since) {
		if at := usedSince(it, used()); !at.IsZero() && at.Before(absent.To) && at.Before(since) {
			if since = at; since.Before(absent.From) {
				since = absent.From
			}
		}
	}
	if a.Memory >= 12*time.Hour {
		since = since.Truncate(time.Hour)
	}
	return since
}

// usedSince returns the earliest possible time of the usage in an item whose timestamp is at. A window's item has the
// timestamp of its latest row, but may include earlier rows of the same hour.
func usedSince(it *Item, at time.Time) time.Time {
	if it.SubjectKind == "window" {
		return at.Truncate(time.Hour)
	}
	return at
}

// Old reports whether the provider may by now have forgotten an item that it received at the time exposed.
func (a Age) Old(exposed, now time.Time) bool { return !now.Before(exposed.Add(a.Memory)) }

const mayHaveOldSQL = `
SELECT EXISTS (
       SELECT FROM weir.deliveries d
        WHERE d.open
          AND d.exporter = $1
          AND coalesce(d.cleared_at, (SELECT o.inserted_at FROM weir.outbox o WHERE o.id = d.id)) < now() - $2 * interval '1 second')`

// MayHaveOld reports whether an exporter has open items that may be old. It judges by when the items were inserted or
// cleared, and ignores the times of their usage.
func (s *Store) MayHaveOld(ctx context.Context, exporter string, a Age) (found bool, err error) {
	// An hour is subtracted because Exposed rounds down to the hour.
	return fetch.Value[bool](ctx, s.db, "look for old items", mayHaveOldSQL, exporter, toSeconds(a.Memory-time.Hour))
}

// Finding is what a reading of the provider's sums says about old pending items.
type Finding struct {
	IDs []int64
	// At is when the reading began. The finding doesn't apply to items that were inserted or cleared later. After a
	// restore, such an item can have the id of one that the reading was about.
	At time.Time
	// Memory is Age.Memory. The finding doesn't apply to an item that another relay cleared less than Memory before At,
	// since that item is no longer old.
	Memory time.Duration
	// Exposed is the earliest time at which another copy may have sent one of the items. Clear ignores it.
	Exposed time.Time
	// Rest, unless it is zero, is the part of one item that the provider's sum lacks. Only Credit uses it.
	Rest Rest
	// Cause is why the items can't be cleared. Clear ignores it.
	Cause
}

// foundSQL selects the items to which a finding applies.
var foundSQL = `
WITH found AS MATERIALIZED (
    SELECT c.id
      FROM weir.deliveries c
     WHERE c.id = ANY ($1::bigint[])
       AND c.state = 'pending'
       AND (SELECT coalesce(c.cleared_at, o.inserted_at) < $2
                   AND (c.cleared_at > greatest(o.inserted_at, $2 - $4 * interval '1 second')) IS NOT TRUE
              FROM (SELECT) one LEFT JOIN weir.outbox o ON o.id = c.id)
       AND ` + atHome("$3") + `
     ORDER BY c.id
       FOR UPDATE OF c SKIP LOCKED
)`

var clearSQL = foundSQL + `
UPDATE weir.deliveries d
   SET from_state = 'pending',
       cleared_at = $2,
       streamed = CASE WHEN d.first_attempt_at IS NOT NULL THEN d.streamed END,
       next_attempt_at = CASE WHEN d.wait_reason <> '` + CodeAwaitingSums + `' THEN d.next_attempt_at ELSE clock_timestamp() END,
       wait_reason = nullif(d.wait_reason, '` + CodeAwaitingSums + `'),
       last_error = CASE WHEN d.wait_reason IS DISTINCT FROM '` + CodeAwaitingSums + `' THEN d.last_error END
  FROM found
 WHERE d.id = ANY (ARRAY[found.id])
   AND d.state = 'pending'
RETURNING d.id`

// Clear records that the provider didn't have the items, and makes them due unless they wait for something else (T13).
// It returns the ids that it changed.
//
// If the database refuses some rows, the other rows are still changed, and the error names the refused ones.
func (s *Store) Clear(ctx context.Context, f Finding) ([]int64, error) {
	return s.applyFinding(ctx, "clear", clearSQL, f)
}

// distrustSQL dates the items' first attempt back to Finding.Exposed, so that they are sent only if an operator accepts
// the risk of billing them twice. It raises lease_token to at least 1, because a StopTheLine lane waits only for items
// with a token above 0. As after Doubt, next_attempt_at holds the time of the last attempt.
var distrustSQL = foundSQL + `
UPDATE weir.deliveries d
   SET state = 'uncertain',
       from_state = 'pending',
       lease_token = greatest(d.lease_token, 1),
       first_attempt_at = least(d.first_attempt_at, $5),
       next_attempt_at = CASE WHEN d.first_attempt_at IS NULL THEN $5 ELSE clock_timestamp() END,
       last_error = $6
  FROM found
 WHERE d.id = ANY (ARRAY[found.id])
   AND d.state = 'pending'
RETURNING d.id`

// Distrust makes old items uncertain because the provider's sums don't clear them, so that an operator decides about
// them (T14). It returns the ids that it changed.
//
// If the database refuses some rows, the other rows are still changed, and the error names the refused ones.
func (s *Store) Distrust(ctx context.Context, f Finding) ([]int64, error) {
	return s.applyFinding(ctx, "distrust", distrustSQL, f, f.Exposed, f.Cause.String())
}

// applyFinding runs sql, which begins with foundSQL, for the finding's items.
func (s *Store) applyFinding(ctx context.Context, step, sql string, f Finding, more ...any) ([]int64, error) {
	parts, err := stuckrows.Each(ctx, s.db, f.IDs, func(id int64) int64 { return id }, func(db DB, ids []int64) ([]int64, error) {
		return NewStore(db, s.policy).changed(ctx, step, sql, append([]any{ids, f.At, s.home.History, toSeconds(f.Memory)}, more...)...)
	})
	return slices.Concat(parts...), err
}

// StillOld returns those of a finding's items that are open, and that no other relay has cleared meanwhile.
func (s *Store) StillOld(ctx context.Context, f Finding) ([]int64, error) {
	return s.changed(ctx, "find old items", `
SELECT d.id
  FROM weir.deliveries d
  LEFT JOIN LATERAL (SELECT inserted_at FROM weir.outbox WHERE id = d.id LIMIT 1) o ON true
 WHERE d.id = ANY ($1::bigint[])
   AND d.state IN ('pending', 'leased')
   AND (d.cleared_at > greatest(o.inserted_at, $2::timestamptz - $3 * interval '1 second')) IS NOT TRUE`,
		f.IDs, f.At, toSeconds(f.Memory))
}
