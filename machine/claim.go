package machine

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/connect"
)

// Claim claims those of the items that are due (T1), and returns them in id order. An item that is missing from the
// result isn't due, is claimed or settled, or isn't visible yet: Lookup tells which. The statement is sql/claim.sql.
func (s *Store) Claim(ctx context.Context, c Claimer, ids []int64) ([]Item, error) {
	return s.claim(ctx, c, "claim.sql", len(ids), parameter{"ids", ids})
}

// Enqueuing is a statement that enqueues items. It returns one row, whose column ids has their ids, or NULL.
type Enqueuing struct {
	SQL  string
	Args []any
	Into []any // gets the row
}

// ClaimEnqueued runs e and claims its items (T1), in one transaction and one round trip. It claims none if more than limit
// are the claimer's, or if they have more than 64 KiB together. The store needs a pool from relay.NewPool.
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
	// Heads, unless it is nil, has the only items that Sweep, DueAfter, NextDue and OthersTried look at, in id order.
	// Store.Heads returns it. It must be the same for all pages of a sweep.
	Heads []int64
	// HeadsEnd, unless it is 0, says that Heads only stands for the items below this id. A sweep then has two parts: at
	// the end of Heads, go on after HeadsEnd-1, for a scan of the rest.
	HeadsEnd int64
	// Runs lets a claim take the items behind the first of a line too. They come after all first items in the result.
	Runs Runs
	// Routing chooses the items' routes.
	Routing Routing
	// Bills makes the claim look among packed identities for Item.Barred. Only a billing provider's items are packed.
	Bills bool

	first *connect.Preceding // of ClaimEnqueued
}

// Sweep claims up to limit due items (T1), from the one after the item after on: in id order, or line by line if the
// lane is ordered. If it returns fewer, there were no more at that moment. Transactions that commit late may add items
// with lower ids, so a relay always sweeps from 0 again. Items that follow others in a run don't count for limit or after.
func (s *Store) Sweep(ctx context.Context, c Claimer, after int64, limit int) ([]Item, error) {
	if c.amongHeads(after) {
		return s.claim(ctx, c, "sweep_among_heads", limit, c.headsAfter(after), parameter{"limit", limit})
	}
	return s.claim(ctx, c, "sweep", limit, parameter{"after", c.after(after)}, parameter{"limit", limit})
}

// after returns the item after which a scan begins that is to go on after id.
func (c *Claimer) after(id int64) int64 {
	switch {
	case !c.Order.hasLines():
		return max(id, c.From-1)
	case id < c.HeadsEnd:
		return 0
	}
	return id
}

// amongHeads reports whether the page of a sweep that follows an id takes its items from Heads.
func (c *Claimer) amongHeads(after int64) bool {
	return c.Heads != nil && (c.HeadsEnd == 0 || after < c.HeadsEnd-1)
}

// headsAfter returns the heads that a sweep hasn't passed.
func (c *Claimer) headsAfter(id int64) parameter {
	passed, _ := slices.BinarySearch(c.Heads, id+1)
	return parameter{"heads_left", c.Heads[passed:]}
}

// payloadColumn is the index of the payload in the result of a claim.
const payloadColumn = 14

// A claim that has found fewItems makes room for all at once, up to manyItems.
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
			runs = Runs{} // a run could reach into their items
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

// claim runs a claim that may find most items, and more only in runs.
func (s *Store) claim(ctx context.Context, c Claimer, part string, most int, which ...parameter) ([]Item, error) {
	if err := c.Order.check(); err != nil {
		return nil, fmt.Errorf("claim: %w", err)
	}
	if most <= 0 { // a relay that stands aside tests its claims without items, and must not store its mapping
		c.Scope.Mapping = nil
	}
	if c.Scope.Mapping != nil {
		if err := s.keepMapping(ctx, c.Exporter, c.Scope.Mapping); err != nil {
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
			&it.Traceparent, &it.InsertedAt, &due, &it.TakenOver, &it.Untried, &cleared, &it.Refusals, &streamed, &it.Barred, &it.Follows)
		if err := rows.Scan(columns[:len(rows.RawValues())]...); err != nil { // only claims with runs have the last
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
	if err := s.recallRules(ctx, items); err != nil {
		return nil, err
	}
	return items, nil
}
