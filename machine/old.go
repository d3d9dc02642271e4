package machine

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// No fingerprint tells every copy of a database from its original. So a row that says "unsent" only proves that this
// copy hasn't sent the item. That is enough while a billing provider would still recognise the identifier from any
// other copy. After that the item is old, and is sent only once the provider's sums or a person have cleared it.

// The codes in last_error of old items.
const (
	// CodeAwaitingSums: the item is pending, and a relay is asking the provider about it. It is also the Wait.Reason.
	CodeAwaitingSums = "awaiting_sums"
	// CodeUnverified: the item is uncertain, since the provider's sums can't tell whether it has the item.
	CodeUnverified = "unverified"
	// CodeAlreadyCounted: the item is uncertain, since the provider's sum seems to contain it.
	CodeAlreadyCounted = "already_counted"
)

// Age is the rule by which the items of a billing provider's lane become old.
type Age struct {
	// Memory is how long the provider surely remembers an identifier.
	Memory time.Duration
	// Absent is Home.Absent.
	Absent Span
	// LostUntil is Home.LostUntil.
	LostUntil time.Time
	// MayOverflow reports whether a relay may have chosen the stream for an item. It is nil if the lane's route is fixed.
	MayOverflow func(*Item) bool
}

// LostRoute reports whether a lost history may have sent an item by another route than this one would choose. The provider
// would then not recognise it, however young it is. So it is cleared like an old item, once the provider has had the time to
// count what that history has sent. used is as for Exposed.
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

// Exposed returns since when another copy of the database may have sent an item: since it was inserted, or since
// the time that Clear or Backdate has recorded.
//
// While no relay worked here, another copy may also have enqueued usage that this one enqueues later: a window of raw
// usage, or an item that a producer reports again. So the time of the usage counts too. used returns it, or zero.
//
// The items of an hour become old together. Otherwise weir would send a part of the hour, and then be unable to tell
// that part from the rest in the provider's sum.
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

// usedSince returns how early the usage of an item may be, if the item is dated at a time. An item of a window has the
// time of its latest row, and may add up earlier rows of that hour.
func usedSince(it *Item, at time.Time) time.Time {
	if it.SubjectKind == "window" {
		return at.Truncate(time.Hour)
	}
	return at
}

// Old reports whether the provider may have forgotten, at now, an item that is exposed since a time.
func (a Age) Old(exposed, now time.Time) bool { return !now.Before(exposed.Add(a.Memory)) }

const mayHaveOldSQL = `
SELECT EXISTS (
       SELECT FROM weir.deliveries d
        WHERE d.open
          AND d.exporter = $1
          AND coalesce(d.cleared_at, (SELECT o.inserted_at FROM weir.outbox o WHERE o.id = d.id)) < now() - $2 * interval '1 second')`

// MayHaveOld reports whether an exporter has open items that may be old by their own times, whatever those of their usage.
func (s *Store) MayHaveOld(ctx context.Context, exporter string, a Age) (found bool, err error) {
	// Exposed rounds down to the hour.
	return fetch.Value[bool](ctx, s.db, "look for old items", mayHaveOldSQL, exporter, toSeconds(a.Memory-time.Hour))
}

// Finding is what a reading of the provider's sums says about old pending items.
type Finding struct {
	IDs []int64
	// At is when the reading began. It says nothing about items that were inserted or cleared later, such as one that
	// has another item's id after a restore.
	At time.Time
	// Memory is Age.Memory. An item that another relay has cleared within that time before At is no longer old.
	Memory time.Duration
	// Exposed is the earliest time at which another copy may have sent one of the items. Not for Clear.
	Exposed time.Time
	// Rest, unless it is zero, is the part of one item that the provider's sum lacks. Only for Credit.
	Rest Rest
	// Cause is why they aren't cleared. Not for Clear.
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
// If the database refuses some rows, the others are changed, and the error names those.
func (s *Store) Clear(ctx context.Context, f Finding) ([]int64, error) {
	return s.find(ctx, "clear", clearSQL, f)
}

// distrustSQL counts the items as attempted since they are exposed, so that sending them needs a person who accepts the
// risk. A token above 0 keeps their place in a line that stops for them. next_attempt_at is the time of the last attempt,
// as after Doubt.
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

// Distrust leaves old items that the provider's sums don't clear to a person (T14). It returns the ids that it changed.
//
// If the database refuses some rows, the others are changed, and the error names those.
func (s *Store) Distrust(ctx context.Context, f Finding) ([]int64, error) {
	return s.find(ctx, "distrust", distrustSQL, f, f.Exposed, f.Cause.String())
}

// find writes a finding.
func (s *Store) find(ctx context.Context, step, sql string, f Finding, more ...any) ([]int64, error) {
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
