package inspect

import (
	"fmt"
	"slices"

	"github.com/weir-relay/weir/machine"
)

// This file finds the packed items of a filter, in the order of their ids.
//
// A pack has one customer's items, so thousands of packs share a range of ids. The statement therefore goes through
// spans of ids, each longer than the one before, unpacks the packs that may have a fitting item there, and stops when it
// has enough. It is a part of the statement that reads weir.outbox, so an item that is being packed is found once.

// A search begins with a span of a few more ids than it wants items, since ids have gaps. Few items may have a given
// reference or payload, so a search for those begins with searchSpan.
const (
	idsInBlock  = 256 // of weir.packed_ids
	searchSpan  = 1 << 15
	longestSpan = 1 << 20
)

// packedSQL follows a step "unpacked", and adds a step "packed" with the ids of up to %[2]d items. A place is an id
// times %[1]d, so places rise in both orders. The search goes from the place %[3]s to %[4]s,
// or to the last unpacked item if those are enough.
//
// ORDER: the last step has that of the spans, since only a nested loop can join them. So it ends at its limit.
const packedSQL = `
, bounds (first, last) AS MATERIALIZED (
    SELECT %[3]s, least(%[4]s, CASE count(*) WHEN %[2]d THEN max(id * %[1]d) END) FROM unpacked
)%[5]s, spans (first, last, length) AS (
    SELECT NULL::bigint, first - 1, %[6]d::bigint
      FROM bounds
     WHERE least(first * %[1]d, last * %[1]d) / 256 <= (SELECT block FROM weir.packed_ids ORDER BY block DESC LIMIT 1)
     UNION ALL
    SELECT next.first, least(next.first + s.length - 1, b.last), least(s.length * 8, %[7]d)
      FROM spans s, bounds b, LATERAL (SELECT greatest(place, s.last + 1) FROM (%[8]s) p (place) OFFSET 0) next (first)
     WHERE next.first <= b.last
), packed AS (
    SELECT found.id
      FROM (SELECT *, least(first * %[1]d, last * %[1]d) AS low, greatest(first * %[1]d, last * %[1]d) AS high
              FROM spans
             WHERE first IS NOT NULL) s, LATERAL (
           SELECT i.id FROM (%[9]s OFFSET 0) k, LATERAL (%[10]s) i (id)
            WHERE i.id BETWEEN s.low AND s.high
            ORDER BY i.id * %[1]d
            LIMIT %[2]d) found
     LIMIT %[2]d
)`

// If an index has the filter's packs, a step lists them, and each span begins at the next one.
const (
	listedSQL = `, listed AS MATERIALIZED (
    SELECT k.id, least(k.id * %[1]d, k.last_id * %[1]d) AS first, greatest(k.id * %[1]d, k.last_id * %[1]d) AS last
      FROM weir.packs k
     WHERE true%[2]s
)`
	nextListedSQL   = `SELECT first FROM listed WHERE last > s.last ORDER BY first LIMIT 1`
	listedInSpanSQL = `SELECT id FROM listed WHERE first <= s.last AND last >= s.first`
)

// Otherwise weir.packed_ids leads to the packs of each span.
const (
	nextBlockSQL     = `SELECT block * 256 FROM weir.packed_ids WHERE block >= (s.last + 1) / 256 ORDER BY block LIMIT 1`
	previousBlockSQL = `SELECT -block * 256 - 255 FROM weir.packed_ids WHERE block <= (-s.last - 1) / 256 ORDER BY block DESC LIMIT 1`
	ledInSpanSQL     = `
SELECT k.id
  FROM (SELECT DISTINCT block * 256 + place - 1 - step AS leader
          FROM weir.packed_ids, unnest(steps) WITH ORDINALITY e (step, place)
         WHERE block BETWEEN s.low / 256 AND s.high / 256 AND block * 256 + place - 1 BETWEEN s.low AND s.high) l,
       LATERAL (SELECT k.id FROM weir.packs k WHERE k.leader = l.leader%s OFFSET 0) k`
)

// These return the ids of all items of the pack k, and of those that meet some conditions.
const (
	allOfPackSQL  = `SELECT id + unnest(id_steps) FROM weir.packs WHERE id = k.id`
	someOfPackSQL = `SELECT o.id FROM weir.packed_items o, LATERAL (SELECT o.*) d WHERE o.pack = k.id%s OFFSET 0`
)

// packedRecordsSQL is FROM for the items that packedSQL has found.
const packedRecordsSQL = ` FROM weir.packed(ARRAY(TABLE packed)) o JOIN LATERAL (SELECT o.*) d USING (id)`

// mayBePacked reports whether f can select an item that is packed.
func (f *Filter) mayBePacked() bool {
	finished := len(f.States) == 0 || slices.Contains(f.States, machine.Accepted) || slices.Contains(f.States, machine.Confirmed)
	return finished && !f.Attention && !f.Expired && !f.InDoubt
}

// onlyUnconfirmed reports whether packs_awaiting_idx has all packs of f.
func (f *Filter) onlyUnconfirmed() bool {
	return len(f.States) > 0 && !slices.Contains(f.States, machine.Confirmed)
}

// statesOfPack returns the condition on a pack for States.
func (f *Filter) statesOfPack() string {
	switch {
	case f.onlyUnconfirmed():
		return `k.unconfirmed > 0`
	case !slices.Contains(f.States, machine.Accepted):
		return `k.unconfirmed < k.items`
	}
	return `true`
}

// packsIndexed reports whether an index has the packs of f.
func (f *Filter) packsIndexed() bool {
	return f.IDs != nil || f.Act != 0 || f.Preview != "" || len(f.Customers) > 0 || f.onlyUnconfirmed()
}

// packed returns packedSQL for up to limit items.
func (f *Filter) packed(s selection, limit int) string {
	sign, next := 1, nextBlockSQL
	first, last := s.after+" + 1", s.before+" - 1"
	if !f.OldestFirst {
		sign, next = -1, previousBlockSQL
		first, last = "1 - "+s.before, "-1 - "+s.after
	}
	listed, inSpan := "", fmt.Sprintf(ledInSpanSQL, s.onPacks)
	if f.packsIndexed() {
		listed, next, inSpan = fmt.Sprintf(listedSQL, sign, s.onPacks), nextListedSQL, listedInSpanSQL
	}
	span, items := limit+limit/4+idsInBlock, allOfPackSQL
	if s.inPacks != "" {
		items = fmt.Sprintf(someOfPackSQL, s.inPacks)
	}
	if len(f.Subjects)+len(f.SubjectParts)+len(f.Payload)+len(f.Contains) > 0 {
		span = max(span, searchSpan)
	}
	return fmt.Sprintf(packedSQL, sign, limit, first, last, listed, min(span, longestSpan), longestSpan, next, inSpan, items)
}
