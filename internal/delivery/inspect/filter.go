package inspect

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/machine"
)

// Filter selects the items that fit all of its fields. An item fits a list if it has any of its values, and every item
// fits an empty one. The zero value selects none, since its Limit is 0.
type Filter struct {
	IDs       []int64 // nil for any; an empty list selects none
	States    []machine.State
	Attention bool // only those that wait for a person
	Expired   bool // only leased ones whose lease has expired: the next claim takes them over
	InDoubt   bool // only accepted ones that a failover has left in doubt
	Abandoned bool // abandoned items too; IDs and Act always select them

	Lanes        []string
	Tenants      []string
	Kinds        []string // subject_kind
	Subjects     []string // subject_ref
	SubjectParts []string // texts that subject_ref contains
	Sources      []string
	OrderKeys    []string
	Mappings     []string      // mapping_version
	Customers    []string      // in the payload
	Meters       []string      // the payload's meter, or its feature
	Values       []string      // the payload's value, as it is written
	Timestamps   []string      // the payload's timestamp, likewise
	Reasons      []string      // see Record.Code
	Errors       []string      // beginnings of last_error
	Payload      []string      // key=value, or outer.inner=value: each key must have one of its values
	Contains     string        // a JSON object that the payload contains, as with the operator @>
	Age          time.Duration // enqueued at least so long ago
	Since        time.Time     // enqueued at or after this time
	Until        time.Time     // enqueued before this time
	Act          int64         // changed by this act
	Preview      string        // still to be moved under this token

	After       int64 // only higher ids
	Before      int64 // only lower ids; 0 for any
	OldestFirst bool  // otherwise the newest come first
	Limit       int
	Brief       bool // without payloads
}

// condition is a field of a filter in SQL, with $ for its value. A statement has only the conditions that are set, so
// the planner sees which index fits, and a role needs no privilege for the others.
type condition struct {
	set     bool
	value   any
	onItems string // on weir.deliveries d and weir.outbox o
	onQueue string // the same on weir.attention a; "" if that can't tell
	onPacks packCondition
}

// packCondition holds for a row k of weir.packs if one of its items meets a condition.
type packCondition struct {
	sql   string // "" if any pack may have such an item
	exact bool   // then all of its items meet it
}

func allIf(sql string) packCondition  { return packCondition{sql: sql, exact: true} }
func someIf(sql string) packCondition { return packCondition{sql: sql} }

func withSubject(test string) packCondition {
	return someIf(`EXISTS (SELECT FROM unnest(k.ref_starts, k.ref_uuids) r (start, uuid) WHERE concat(start, uuid) ` + test + `)`)
}

func withIDs(array string) packCondition {
	return someIf(`k.leader = ANY (ARRAY(SELECT leader FROM weir.leaders(` + array + `)))`)
}

// narrowing returns the conditions that select by more than state and position.
func (f *Filter) narrowing() []condition {
	list := func(values []string, onItems, onQueue string, onPacks packCondition) condition {
		return condition{len(values) > 0, values, onItems, onQueue, onPacks}
	}
	const (
		ofAct     = `SELECT item_id FROM weir.operations WHERE act_id = $`
		ofPreview = `SELECT item_id FROM weir.proofs WHERE preview = $`
		ageAgo    = `now() - $ * interval '1 second'`
	)
	rare := someIf(`k.rare_columns IS NOT NULL`)
	return []condition{
		list(f.Lanes, `d.exporter = ANY ($)`, `a.lane = ANY ($)`, allIf(`k.exporter = ANY ($)`)),
		list(f.Tenants, `o.tenant_key = ANY ($)`, `a.tenant = ANY ($)`, allIf(`k.tenant_key = ANY ($)`)),
		list(f.Kinds, `o.subject_kind = ANY ($)`, ``, allIf(`k.subject_kind = ANY ($)`)),
		list(f.Subjects, `o.subject_ref = ANY ($)`, `a.subject = ANY ($)`, withSubject(`= ANY ($)`)),
		list(patterns("%", f.SubjectParts), `o.subject_ref LIKE ANY ($)`, `a.subject LIKE ANY ($)`, withSubject(`LIKE ANY ($)`)),
		list(f.Sources, `o.source = ANY ($)`, `a.source = ANY ($)`, rare),
		list(f.OrderKeys, `o.order_key = ANY ($)`, `a.order_key = ANY ($)`, rare),
		list(f.Mappings, `o.mapping_version = ANY ($)`, ``, allIf(`k.mapping_version = ANY ($)`)),
		list(f.Customers, f.customersSQL(), `a.customer = ANY ($)`,
			allIf(`hashtext(k.customer) = ANY (ARRAY(SELECT hashtext(c) FROM unnest($::text[]) c)) AND k.customer = ANY ($)`)),
		list(f.Meters, `coalesce(o.payload ->> 'meter', o.payload ->> 'feature') = ANY ($)`, `a.meter = ANY ($)`,
			someIf(`(k.shared_payload ->> 'meter' = ANY ($)) IS NOT FALSE`)),
		list(f.Values, `o.payload ->> 'value' = ANY ($)`, ``, packCondition{}),
		list(f.Timestamps, `o.payload ->> 'timestamp' = ANY ($)`, ``, packCondition{}),
		list(f.Reasons, `coalesce(d.quarantine_reason, replace(split_part(d.last_error, ':', 1), ' ', '_')) = ANY ($)`, `a.reason = ANY ($)`, rare),
		list(patterns("", f.Errors), `d.last_error LIKE ANY ($)`, ``, rare),
		{len(f.Payload) > 0, payloadPredicate(f.Payload), `o.payload @@ (SELECT $::text::jsonpath)`, ``, packCondition{}},
		{f.Contains != "", f.Contains, `o.payload @> $::text::jsonb`, ``, packCondition{}},
		{f.Age > 0, f.Age.Seconds(), `o.inserted_at <= ` + ageAgo, `a.since <= ` + ageAgo, someIf(`k.inserted_from <= ` + ageAgo)},
		{!f.Since.IsZero(), f.Since, `o.inserted_at >= $`, `a.since >= $`, someIf(`k.inserted_until >= $`)},
		{!f.Until.IsZero(), f.Until, `o.inserted_at < $`, `a.since < $`, someIf(`k.inserted_from < $`)},
		{f.Act != 0, f.Act, `d.id IN (` + ofAct + `)`, ``, withIDs(`ARRAY(` + ofAct + `)`)},
		{f.Preview != "", f.Preview, `d.id IN (` + ofPreview + `)`, ``, withIDs(`ARRAY(` + ofPreview + `)`)},
	}
}

// ofCustomersSQL finds the ids by outbox_customer_idx, in which cancellations have the customer "". The planner has no
// statistics for that index: left to itself, it would walk through all items in the order of their ids.
const ofCustomersSQL = `o.id = ANY (ARRAY(
       SELECT id
         FROM weir.outbox
        WHERE (subject_kind = 'adjustment' OR payload ? 'customer')
          AND hashtext(CASE WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END)
              = ANY (ARRAY(SELECT hashtext(c) FROM unnest($::text[] || ''::text) c))
          AND payload ->> 'customer' = ANY ($)))`

// customersSQL returns the condition for Customers. The index gives all items that a customer ever had, so it is for
// filters that nothing else keeps short.
func (f *Filter) customersSQL() string {
	index := f.indexed()
	if index == `d.open` || index == `d.attention` || f.IDs != nil || f.Act != 0 || f.Preview != "" || f.After != 0 && !f.OldestFirst {
		return `o.payload ->> 'customer' = ANY ($)`
	}
	return ofCustomersSQL
}

// patterns returns patterns for LIKE that have each text after before, and anything behind it.
func patterns(before string, texts []string) []string {
	escape := strings.NewReplacer(`\`, `\\`, `%`, `\%`, `_`, `\_`)
	var all []string
	for _, text := range texts {
		all = append(all, before+escape.Replace(text)+"%")
	}
	return all
}

// Narrowed reports whether f selects by more than ids and states.
func (f *Filter) Narrowed() bool {
	return slices.ContainsFunc(f.narrowing(), func(c condition) bool { return c.set })
}

// selection is a filter in SQL.
type selection struct {
	items string // FROM and WHERE, of d and o
	ids   string // the same of as little as it takes to select the column id
	args  []any

	onPacks, inPacks string // conditions on a pack k, and on d and o as one of its items
	after, before    string // the bounds of the ids
}

func (f *Filter) selection() (s selection) {
	s.after = "0::bigint"
	s.before = strconv.FormatInt(math.MaxInt64-longestSpan, 10)
	var onItems, onQueue string
	add := func(c condition) (parameter string) {
		s.args = append(s.args, c.value)
		parameter = "$" + strconv.Itoa(len(s.args))
		and := func(sql string) string { return " AND " + strings.ReplaceAll(sql, "$", parameter) }
		if f.Attention && c.onQueue != "" {
			onQueue += and(c.onQueue)
		} else {
			onItems += and(c.onItems)
		}
		if c.onPacks.sql != "" {
			s.onPacks += and(c.onPacks.sql)
		}
		if !c.onPacks.exact {
			s.inPacks += and(c.onItems)
		}
		return parameter
	}
	for _, c := range append(f.narrowing(),
		condition{f.IDs != nil, f.IDs, `d.id = ANY ($)`, ``, withIDs(`$::bigint[]`)},
		condition{len(f.States) > 0, f.States, `d.state = ANY ($::text[])`, `a.state = ANY ($::text[])`, someIf(f.statesOfPack())},
		condition{f.Expired, true, `$ AND d.state = 'leased' AND d.lease_expires_at < clock_timestamp()`, ``, packCondition{}},
		condition{f.InDoubt, true, `$ AND ` + lostcommits.SQL, ``, packCondition{}},
	) {
		if c.set {
			add(c)
		}
	}
	// The spans of packedSQL keep a pack's items within these two.
	if f.After != 0 {
		s.after = add(condition{true, f.After, `d.id > $ AND o.id > $`, `a.id > $`, allIf(`k.last_id > $`)})
		s.after = "least(greatest(" + s.after + ", 0), " + s.before + ")"
	}
	if f.Before != 0 {
		before := add(condition{true, f.Before, `d.id < $ AND o.id < $`, `a.id < $`, allIf(`k.id < $`)})
		s.before = "least(greatest(" + before + ", 0), " + s.before + ")"
	}
	queue := ` FROM weir.attention a WHERE true` + onQueue
	s.items = ` FROM weir.deliveries d JOIN weir.outbox o USING (id) WHERE ` + f.indexed() + onItems
	if onQueue != "" {
		s.items = ` FROM weir.attention a JOIN weir.deliveries d USING (id) JOIN weir.outbox o USING (id) WHERE true` + onQueue + onItems
	}
	if s.ids = s.items; f.Attention && onItems == "" {
		s.ids = queue
	}
	return s
}

// indexed returns the predicate of the partial index that has all items of f, if there is one.
func (f *Filter) indexed() string {
	only := func(states ...machine.State) bool {
		return len(f.States) > 0 && !slices.ContainsFunc(f.States, func(s machine.State) bool { return !slices.Contains(states, s) })
	}
	abandoned := f.Abandoned || f.IDs != nil || f.Act != 0
	switch {
	case f.Attention, !abandoned && only(machine.Uncertain, machine.Rejected, machine.Quarantined):
		return `d.attention`
	case f.Expired, only(machine.Pending, machine.Leased):
		return `d.open`
	case only(machine.Accepted):
		return `d.accepted_at IS NOT NULL AND d.confirmed_at IS NULL`
	case abandoned:
		return `true`
	}
	return `d.abandoned_at IS NULL`
}

func (f *Filter) order() string {
	if f.OldestFirst {
		return ` ORDER BY id`
	}
	return ` ORDER BY id DESC`
}

// withPacked completes a statement that selects up to limit unpacked items. fromPacks selects the same columns by the
// step "packed", which has ids.
func (f *Filter) withPacked(s selection, unpacked, fromPacks string, limit int) string {
	if !f.mayBePacked() {
		return unpacked
	}
	return `WITH RECURSIVE unpacked AS MATERIALIZED (` + unpacked + `)` + f.packed(s, limit) + `
TABLE unpacked UNION ALL (` + fromPacks + `)`
}

// CountItems returns how many items f selects, up to f.Limit.
func CountItems(ctx context.Context, db machine.DB, f Filter) (n int64, err error) {
	s, limit := f.selection(), ` LIMIT `+strconv.Itoa(f.Limit)
	ids := f.withPacked(s, `SELECT id`+s.ids+limit, `TABLE packed`, f.Limit)
	return fetch.Value[int64](ctx, db, "count items", `SELECT count(*) FROM (SELECT FROM (`+ids+`) i`+limit+`) s`, s.args...)
}

// Beyond returns the id of the first item that f would select after its Limit, or 0 if there is none.
func Beyond(ctx context.Context, db machine.DB, f Filter) (id int64, err error) {
	s := f.selection()
	ids := f.withPacked(s, `SELECT id`+s.ids+f.order()+` LIMIT `+strconv.Itoa(f.Limit+1), `TABLE packed`, f.Limit+1)
	return fetch.Value[int64](ctx, db, "count items",
		`SELECT coalesce((SELECT id FROM (`+ids+`) i`+f.order()+` OFFSET `+strconv.Itoa(f.Limit)+` LIMIT 1), 0)`, s.args...)
}

// Queued are the items that wait for a person in one state and for one reason.
type Queued struct {
	State  machine.State
	Code   string
	Lanes  []string
	Items  int64
	Oldest time.Time // when the first of them was enqueued

	// These are the first item's. Meter and Value are "" if its payload has no usable ones, and Value also if there are
	// more items.
	Tenant, Meter, Value string

	ByLane map[string]int64 // divides Items
}

const queueSQL = `
SELECT g.state, g.reason, g.lanes, g.items, g.oldest, a.tenant, coalesce(left(a.meter, 255), ''), coalesce(%s, ''),
       g.by_lane
  FROM (SELECT state, reason, array_agg(lane ORDER BY lane) AS lanes, sum(items)::bigint AS items,
               min(oldest) AS oldest, min(first) AS first, jsonb_object_agg(lane, items) AS by_lane
          FROM (SELECT state, reason, lane, count(*) AS items, min(since) AS oldest, min(id) AS first
                  FROM weir.attention
                 GROUP BY 1, 2, 3) l
         GROUP BY 1, 2) g,
       LATERAL (SELECT tenant, meter FROM weir.attention WHERE id = g.first LIMIT 1) a
 ORDER BY 4 DESC, 1, 2`

const firstValueSQL = `(
SELECT substring(o.payload ->> 'value' FROM '^-?[0-9.]{1,40}$')
  FROM weir.outbox o
 WHERE o.id = g.first AND g.items = 1 AND a.meter IS NOT NULL)`

// Queue counts the items that wait for a person, the most frequent reason first. It reads no other items. If the outbox
// can't be read, the counts come without values.
func Queue(ctx context.Context, db machine.DB) ([]Queued, error) {
	const step = "count the items in the dead-letter queue"
	found, err := fetch.Structs[Queued](ctx, db, step, fmt.Sprintf(queueSQL, firstValueSQL))
	if err == nil {
		return found, nil
	}
	if found, again := fetch.Structs[Queued](ctx, db, step, fmt.Sprintf(queueSQL, "NULL")); again == nil {
		return found, nil
	}
	return nil, err
}
