package machine

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"
)

// Claim claims those of the items that are due (T1), and returns them in id order. An item that is missing from the
// result isn't due, is claimed or settled, or isn't visible yet: Lookup tells which.
func (s *Store) Claim(ctx context.Context, c Claimer, ids []int64) ([]Item, error) {
	return s.claim(ctx, c, s.claims(c.Order).byID, len(ids), ids)
}

// Claimer is a relay that claims items of one exporter.
type Claimer struct {
	Exporter string
	Owner    string // lease_owner, for people
	Order    Order  // "" is BestEffort
	// Scope is what the claimer can send, and Others what other relays with the same lane can, if that differs. The
	// claimer leaves them the items that only they can send.
	Scope  Scope
	Others []Scope
	// Bytes is how many bytes of payloads the claimer has room for; 0 is no limit. The first item always has its
	// payload. Those that don't fit come without it, with Item.Unread set.
	Bytes int
	// From is an id below which the claimer knows of no open items, so a scan needn't read what is left of the settled
	// ones. A scan by lines ignores it.
	From int64
	// Runs lets a claim take the items behind the first of a line too. They come after all first items in the result.
	Runs Runs
}

// The claim, T1: two ways to find items, by id or by a scan, and one way to take them.
//
// FOR UPDATE SKIP LOCKED decides who gets an item; the fence at the end repeats the conditions, as everywhere. The
// horizon counts from first_attempt_at as it was before this claim. An item past it comes back marked, to become
// uncertain instead of being sent.
//
// Postgres prepares every expression of a statement each time it runs. So a database without gaps in its history has
// statements without unseenAttempt.
var (
	// While another history continued without this one ($gaps), it may have sent items that are open here. In some of
	// these times ($lost) usage may have been enqueued that is missing here, and that producers have reported again
	// since. So an item counts as attempted from the first such moment after its insertion, or after the usage itself,
	// whichever is older.
	unseenAttempt = `CASE WHEN $gaps::tstzmultirange <> '{}' AND (d.cleared_at > o.inserted_at) IS NOT TRUE
                THEN least(lower($gaps::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                           lower($lost::tstzmultirange * tstzmultirange(tstzrange(coalesce(` + usedAt + `, 'infinity'), NULL)))) END`

	// usedAt is the time of the usage in the payload: RFC 3339, to the second, or Unix seconds. It is NULL if it is
	// neither, since one unreadable item must not fail the claim of others.
	usedAt = `CASE jsonb_typeof(o.payload -> 'timestamp')
                     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
                          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
                          '$.datetime()', silent => true) #>> '{}')::timestamptz
                     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
                          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END`

	claimTake = `
UPDATE weir.deliveries d
   SET state = 'leased',
       from_state = d.state,
       attempts = d.attempts + 1,
       first_attempt_at = coalesce(d.first_attempt_at, %[2]s, clock_timestamp()),
       lease_owner = $2,
       lease_expires_at = clock_timestamp() + $3 * interval '1 second',
       lease_token = d.lease_token + $5
  FROM %[1]s
  JOIN weir.outbox o ON o.id = due.id
 WHERE d.id = due.id
   AND (d.state = 'pending' AND d.next_attempt_at <= clock_timestamp()
        OR d.state = 'leased' AND d.lease_expires_at < clock_timestamp())
RETURNING d.id, d.lease_token, d.attempts,
          coalesce(coalesce(due.first_attempt_at, %[2]s) + $4 * interval '1 second' <= clock_timestamp(), false),
          due.first_attempt_at IS NULL AND %[2]s IS NULL, clock_timestamp(),
          o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
          o.mapping_version, o.identity, o.payload, coalesce(o.order_key, ''), coalesce(o.source, ''),
          coalesce(o.traceparent, ''), o.inserted_at, d.from_state = 'leased', due.first_attempt_at IS NULL, d.cleared_at,
          CASE WHEN starts_with(d.last_error, '` + CodeRefusedBy + `') THEN d.last_error ELSE '' END`

	claimLock = `       FOR UPDATE OF c SKIP LOCKED
)`
)

// claimSQL has the claim statements of each ordering policy, and claimAfterGapsSQL those for a history with gaps.
var claimSQL, claimAfterGapsSQL = claimStatements(false), claimStatements(true)

func claimStatements(gaps bool) map[Order]pair {
	return ofOrders(func(o Order) pair {
		return pair{
			dueByID(o, atHome("$6"), "$7") + claimLock + o.take(7, gaps),
			dueByScan(o, atHome("$6"), "$7", "$8") + claimLock + o.take(8, gaps),
		}
	})
}

// claims returns the statements of a policy for the store's history.
func (s *Store) claims(o Order) pair {
	if s.home.hasGaps() {
		return claimAfterGapsSQL[o]
	}
	return claimSQL[o]
}

// Sweep claims up to limit due items (T1), from the one after the item after on: in id order, or line by line if the
// lane is ordered. If it returns fewer, there were no more at that moment. Transactions that commit late may add items
// with lower ids, so a relay always sweeps from 0 again. Items that follow others in a run don't count for limit or after.
func (s *Store) Sweep(ctx context.Context, c Claimer, after int64, limit int) ([]Item, error) {
	return s.claim(ctx, c, s.claims(c.Order).byScan, limit, c.after(after), limit)
}

// after returns the item after which a scan begins that is to go on after id.
func (c *Claimer) after(id int64) int64 {
	if _, byLines := lines[c.Order]; byLines {
		return id
	}
	return max(id, c.From-1)
}

// payloadColumn is the index of the payload in the result of claimTake.
const payloadColumn = 14

// A claim that has found fewItems makes room for all at once, up to manyItems.
const fewItems, manyItems = 32, 1000

// claim runs a claim that may find most items, and more only in runs.
func (s *Store) claim(ctx context.Context, c Claimer, sql string, most int, which ...any) ([]Item, error) {
	if sql == "" {
		return nil, fmt.Errorf("claim: there is no order %q: use one of %q", c.Order, Orders)
	}
	args := append([]any{c.Exporter, c.Owner, toSeconds(s.policy.Lease), toSeconds(s.policy.Horizon), s.step(), s.home.History}, which...)
	if s.home.hasGaps() {
		args = append(args, s.home.Gaps, cmp.Or(s.home.Lost, "{}"))
	}
	if len(c.Others) > 0 {
		c.Runs = Runs{} // a run could reach into their items
	}
	if c.Order.hasRuns() {
		args = append(args, c.Runs.Length, c.Runs.Items)
	}
	if len(c.Others) > 0 {
		var err error
		if sql, args, err = c.leaving(sql, args); err != nil {
			return nil, fmt.Errorf("claim: %w", err)
		}
	}
	if m := c.Scope.Mapping; m != nil && most > 0 { // a relay that stands aside tests its claims without items
		if err := s.keepMapping(ctx, c.Exporter, m); err != nil {
			return nil, err
		}
		sql, args = m.noting(sql, args)
	}
	rows, err := s.db.Query(ctx, sql, args...)
	if err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	defer rows.Close()
	var items []Item
	var identity []byte
	var cleared pgtype.Timestamptz
	var columns []any
	room := c.Bytes
	for rows.Next() {
		if len(items) == fewItems { // then it is likely to be full
			items = slices.Grow(items, max(0, min(most, manyItems)-fewItems))
		}
		items = append(items, Item{}) // read in place, since an Item is large
		it := &items[len(items)-1]
		var payload any = (*[]byte)(&it.Payload)
		if size := len(rows.RawValues()[payloadColumn]); c.Bytes > 0 && size > room && len(items) > 1 {
			it.Unread, payload = true, nil
		} else {
			room -= size
		}
		columns = append(columns[:0], &it.ID, &it.Token, &it.Attempts, &it.PastHorizon, &it.FirstAttempt, &it.ClaimedAt,
			&it.Exporter, &it.TenantKey, &it.SubjectKind, &it.SubjectRef, &it.Account, &it.Mode,
			&it.MappingVersion, &identity, payload, &it.OrderKey, &it.Source,
			&it.Traceparent, &it.InsertedAt, &it.TakenOver, &it.Untried, &cleared, &it.Refusals, &it.Follows)
		if err := rows.Scan(columns[:len(rows.RawValues())]...); err != nil { // only claims with runs have the last
			return nil, fmt.Errorf("claim: %w", err)
		}
		copy(it.Identity[:], identity)
		it.ClearedAt, it.History, it.Absent = cleared.Time, s.home.History, s.home.Absent
	}
	if err := rows.Err(); err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	if err := s.recallRules(ctx, items); err != nil {
		return nil, err
	}
	return items, nil
}
