// Package lostcommits tells which accepted items a failover or a restore has left in doubt.
//
// A history of the database that is lost may have sent an identifier with other content than it has here, and whoever
// ignores repeats keeps that content. So an accepted item is in doubt if
//
//   - it was enqueued after such a history had begun to go its own way (machine.Home.Lost),
//   - that history may have had the same identity, and
//   - the destination hasn't said that the identifier was new to it.
//
// It stays in doubt until it is confirmed: by the provider's sums, or by a person (machine.Store.ConfirmInDoubt). Nobody has
// to confirm a message that bills nothing: it matters only for LostTimeNotice.
package lostcommits

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// LostTimeNotice is how long weir reports a time in which commits may have been lost, from that time's end. Until then,
// retention keeps the messages that it has left in doubt.
const LostTimeNotice = 72 * time.Hour

// PerhapsDuplicate begins the provider_ref of an item in doubt, unless it is a duplicate whose first attempt is dated back.
const PerhapsDuplicate = "duplicate?"

// duplicateSQL is the condition that d, a row of weir.deliveries, is an accepted item that the provider already had, or
// may have had, and that isn't confirmed yet. An index has it.
const duplicateSQL = `starts_with(d.provider_ref, 'duplicate') AND d.confirmed_at IS NULL`

// SQL is the condition that d, a row of weir.deliveries, is in doubt. The index of duplicateSQL has these rows.
const SQL = `(` + duplicateSQL + ` AND d.state = 'accepted'
        AND (starts_with(d.provider_ref, '` + PerhapsDuplicate + `') OR d.first_attempt_at < (SELECT i.inserted_at FROM weir.outbox i WHERE i.id = d.id)))`

// RepeatedSQL is the condition that the destination has said that it had d already.
const RepeatedSQL = `(starts_with(d.provider_ref, 'duplicate') AND NOT starts_with(d.provider_ref, '` + PerhapsDuplicate + `'))`

// Lane has the items of one lane that are in doubt.
type Lane struct {
	Lane  string
	Items int64   // up to Most in all lanes
	First []int64 // the ids of a few
}

// Most is how many items Except reads.
const Most = 10_000

// doubtsSQL steps through the index from lane to lane, so it reads no items of the lanes in $2, which may have many.
const doubtsSQL = `
WITH RECURSIVE lanes (name) AS (
    SELECT min(d.exporter) FROM weir.deliveries d WHERE ` + duplicateSQL + `
     UNION ALL
    SELECT (SELECT min(d.exporter) FROM weir.deliveries d WHERE ` + duplicateSQL + ` AND d.exporter > l.name)
      FROM lanes l
     WHERE l.name IS NOT NULL
)
SELECT name, count(*), (array_agg(id ORDER BY id))[:3]
  FROM (SELECT l.name, d.id
          FROM lanes l
         CROSS JOIN LATERAL (SELECT d.id
                               FROM weir.deliveries d
                              WHERE d.exporter = l.name AND ` + SQL + `
                              ORDER BY d.id
                              LIMIT $1) d
         WHERE l.name <> ALL (coalesce($2::text[], '{}'))
         LIMIT $1) d
 GROUP BY name
 ORDER BY name`

// Except returns the lanes that have items in doubt, other than some.
func Except(ctx context.Context, db fetch.Writer, lanes []string) ([]Lane, error) {
	return fetch.Structs[Lane](ctx, db, "count items in doubt", doubtsSQL, Most, lanes)
}

// BasisSQL is the basis of the recovery p, a row of weir.operations. Releases up to 0.3.0 record it only in the
// reason.
const BasisSQL = `coalesce(p.basis, CASE WHEN p.reason ~ 'none, and it may be billed twice$' THEN 'risk'
                                        WHEN p.reason ~ '; evidence: ' THEN 'evidence' ELSE 'word' END)`
