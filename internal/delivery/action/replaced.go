package action

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Replacement is an abandoned item and the item that was enqueued instead.
type Replacement struct{ Old, New int64 }

// replacedSinceSQL returns the replacements of items that aren't fresh, and since when those items are exposed.
const replacedSinceSQL = `
SELECT coalesce(array_agg(added), '{}'), coalesce(array_agg(since), '{}')
  FROM (SELECT r.added, coalesce(d.cleared_at, o.inserted_at) AS since
          FROM unnest($1::bigint[], $2::bigint[]) r (gone, added)
          JOIN weir.outbox o ON o.id = r.gone
          JOIN weir.deliveries d ON d.id = r.gone) replaced
 WHERE since < now() - interval '15 minutes'`

// Replaced records each replacement in weir.operations, at both of its items. A replacement is as old as the item that it
// replaces (see machine.Age). The old item's row has the to_state quarantined even if the item stays rejected: every release
// knows a replaced item by that.
func Replaced(ctx context.Context, db fetch.Writer, all []Replacement, by machine.Operator) error {
	var gone, added []int64
	for _, r := range all {
		gone = append(gone, r.Old)
		added = append(added, r.New)
	}
	var ids []int64
	var since []time.Time
	rows := fetch.Rows(ctx, db, "read the replaced items", replacedSinceSQL, gone, added)
	if err := rows.One(&ids, &since); err != nil {
		return err
	}
	if err := machine.Backdate(ctx, db, ids, since); err != nil {
		return err
	}
	_, err := db.Exec(ctx, `
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $1, 'replace', l.id, (SELECT state FROM weir.deliveries WHERE id = r.gone), l.state, l.text || ': ' || $4
  FROM unnest($2::bigint[], $3::bigint[]) WITH ORDINALITY r (gone, added, n)
 CROSS JOIN LATERAL (VALUES (1, r.gone, 'quarantined', 'replaced by item ' || r.added), (2, r.added, 'pending', 'replaces item ' || r.gone)) l (side, id, state, text)
 ORDER BY r.n, l.side`, by.Actor, gone, added, by.Reason)
	return fetch.Wrap("record the replacements", err)
}
