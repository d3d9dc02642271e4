package machine

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/connect"
)

// Claim leases those of the given items that are due (T1), and returns them in id order. If an item is missing from the
// result, it isn't due, is already claimed or settled, or isn't visible yet: Lookup tells which. The statement is
// sql/claim.sql.
func (s *Store) Claim(ctx context.Context, c Claimer, ids []int64) ([]Item, error) {
	return s.claim(ctx, c, "claim.sql", len(ids), parameter{"ids", ids})
}

// Enqueuing is a statement that enqueues items. It returns one row, whose column ids has their ids, or NULL.
type Enqueuing struct {
	SQL  string
	Args []any
	Into []any // scan destinations for that row
}

// ClaimEnqueued runs e and claims the items that e enqueues (T1), in one transaction and one round trip. It claims none
// if more than limit of them belong to the claimer's lane, or if those are larger than 64 KiB in total. The store needs
// a pool from relay.NewPool.
func (s *Store) ClaimEnqueued(ctx context.Context, c Claimer, e Enqueuing, limit int) ([]Item, error) {
	c.first = &connect.Preceding{
		SQL:  "SELECT e.*, set_config('weir.enqueued', coalesce(e.ids, '{}')::text, true) FROM (" + e.SQL + ") e",
		Args: e.Args,
		Into: append(slices.Clip(e.Into), nil),
	}
	return s.claim(ctx, c, "claim.sql", limit, parameter{"limit", limit})
}

// Claimer is a relay that claims items of one exporter.
type Claimer struct {
	Exporter string
	Owner    string // lease_owner, by which EndLeases finds the leases of a dead relay
	Order    Order  // "" is BestEffort
	// Scope is what the claimer can send. Others has the scopes of other relays that serve the same lane with different
	// settings. The claimer skips items that only those relays can send.
	Scope  Scope
	Others []Scope
	// Bytes limits the total size of the payloads that a claim returns; 0 is no limit. The first item always has its
	// payload. Items whose payloads don't fit are claimed too, but have no payload, and have Item.Unread set.
	Bytes int
	// From is an id below which the claimer knows of no open items. A scan starts there, and so skips the index entries
	// that settled items have left behind. Sweeps of PerKey and PerSource lanes ignore it.
	From int64
	// Heads, unless it is nil, limits Sweep, DueAfter, NextDue and OthersTried to the items with these ids, which must
	// ascend. Get it from Store.Heads, and keep it the same for all pages of a sweep.
	Heads []int64
	// HeadsEnd, unless it is 0, says that Heads covers only the ids below HeadsEnd. A sweep then has two phases: once
	// it has gone through Heads, continue it with after = HeadsEnd-1 to scan the remaining items.
	HeadsEnd int64
	// Runs lets a claim take several consecutive items of a line, not only the first. In the result, these further
	// items come after all first items.
	Runs Runs
	// Routing chooses the items' routes.
	Routing Routing
	// Bills says that the lane sends to a billing provider. The claim then also searches the packed items for the same
	// identity, to set Item.Barred. Other lanes' items are never packed.
	Bills bool

	first *connect.Preceding // the statement that ClaimEnqueued runs before the claim
}

// Sweep finds and claims up to limit due items (T1), starting behind the item with the id after. It goes in id order,
// or line by line if the lane is ordered. If it returns fewer than limit, no more were due at that moment. A
// transaction that commits late can add items with lower ids, so a relay starts each new sweep at 0. Only the first
// item of a run counts towards limit, or can serve as after.
func (s *Store) Sweep(ctx context.Context, c Claimer, after int64, limit int) ([]Item, error) {
	if c.amongHeads(after) {
		return s.claim(ctx, c, "sweep_among_heads", limit, c.headsAfter(after), parameter{"limit", limit})
	}
	return s.claim(ctx, c, "sweep", limit, parameter{"after", c.after(after)}, parameter{"limit", limit})
}

// after returns the parameter :after for a scan that continues a sweep behind id.
func (c *Claimer) after(id int64) int64 {
	switch {
	case !c.Order.hasLines():
		return max(id, c.From-1)
	case id < c.HeadsEnd:
		return 0
	}
	return id
}

// amongHeads reports whether the sweep's page behind the id after takes its items from Heads, rather than from a scan.
func (c *Claimer) amongHeads(after int64) bool {
	return c.Heads != nil && (c.HeadsEnd == 0 || after < c.HeadsEnd-1)
}

// headsAfter returns the parameter with the heads whose ids are above id.
func (c *Claimer) headsAfter(id int64) parameter {
	passed, _ := slices.BinarySearch(c.Heads, id+1)
	return parameter{"heads_left", c.Heads[passed:]}
}

// payloadColumn is the index of the payload in the result of a claim.
const payloadColumn = 14

// Once a claim has read fewItems rows, it grows its result slice in one step, to at most manyItems.
const fewItems, manyItems = 32, 1000

// claimStatement returns the variant of a claim or sweep that the claimer needs. which are the parameters that select the
// items.
func (s *Store) claimStatement(c Claimer, part string, which []parameter) (sql string, args []any, err error) {
	v := variant{order: c.Order, gaps: s.home.hasGaps(), others: len(c.Others) > 0, mapping: c.Scope.Mapping != nil, bills: c.Bills}
	v.enqueued = c.first != nil
	parameters := append([]parameter{
		{"exporter", c.Exporter},
		{"owner", c.Owner},
		{"lease_seconds", toSeconds(s.policy.Lease)},
		{"horizon_seconds", toSeconds(s.policy.Horizon)},
		{"token_step", s.step()},
		{"history", s.home.History},
	}, which...)
	if v.gaps {
		parameters = append(parameters, parameter{"gaps", s.home.Gaps}, parameter{"lost", cmp.Or(s.home.Lost, "{}")})
	}
	if c.Order.hasLines() {
		runs := c.Runs
		if v.others {
			runs = Runs{} // a run could include items that only the other relays can send
		}
		parameters = append(parameters, parameter{"run_length", runs.Length}, parameter{"run_items", runs.Items})
	}
	if v.others {
		scopes, err := c.scopes()
		if err != nil {
			return "", nil, err
		}
		parameters = append(parameters, scopes)
	}
	if v.mapping {
		parameters = append(parameters, parameter{"mapping_id", c.Scope.Mapping.id})
	}
	parameters = c.Routing.apply(&v, s.home, parameters)
	sql, args = s.laneStatement(c, part, v, parameters)
	return sql, args, nil
}

// claim runs a claim statement. most is the largest number of items that it can return, apart from followers in runs.
func (s *Store) claim(ctx context.Context, c Claimer, part string, most int, which ...parameter) ([]Item, error) {
	if err := c.Order.check(); err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	if most <= 0 { // a relay that isn't delivering tests the claim with no items, and must not store its mapping
		c.Scope.Mapping = nil
	}
	if c.Scope.Mapping != nil {
		if err := s.storeMapping(ctx, c.Exporter, c.Scope.Mapping); err != nil {
			return nil, err
		}
	}
	sql, args, err := s.claimStatement(c, part, which)
	if err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	if c.first != nil {
		args = slices.Insert(args, 0, any(*c.first))
	}
	rows, err := s.db.Query(ctx, sql, args...)
	if err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	defer rows.Close()
	var items []Item
	var identity []byte
	var cleared pgtype.Timestamptz
	var streamed *bool
	var columns []any
	var due pgtype.Timestamptz
	room := c.Bytes
	for rows.Next() {
		if len(items) == fewItems { // a claim with this many items is probably full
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
			&it.Traceparent, &it.InsertedAt, &due, &it.TakenOver, &it.Untried, &cleared, &it.Refusals, &streamed, &it.Barred, &it.Follows)
		if err := rows.Scan(columns[:len(rows.RawValues())]...); err != nil { // only claims with runs select Follows
			return nil, fmt.Errorf("claim: %w", err)
		}
		copy(it.Identity[:], identity)
		it.DueAt = due.Time
		it.Route = RouteOf(streamed)
		it.LostUntil = s.home.LostUntil
		it.ClearedAt, it.History, it.Absent = cleared.Time, s.home.History, s.home.Absent
	}
	if err := rows.Err(); err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	if err := s.loadFeatureRules(ctx, items); err != nil {
		return nil, err
	}
	return items, nil
}
