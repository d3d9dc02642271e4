package action

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

const replayedSQL = `
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $1, 'replay', l.id, l.state, l.state, l.text || ': ' || $2
  FROM unnest($3::bigint[], $4::text[], $5::bigint[]) r (old, state, new)
 CROSS JOIN LATERAL (VALUES (r.old, r.state, 'replayed as item ' || r.new),
                            (r.new, 'pending', 'replays item ' || r.old)) l (id, state, text)`

// RecordReplay links each message and its copy, in the history of both. copies has an id for each message.
func RecordReplay(ctx context.Context, db machine.DB, messages []*machine.Record, copies []int64, by machine.Operator) error {
	var ids []int64
	var states []string
	for _, r := range messages {
		ids = append(ids, r.ID)
		states = append(states, string(r.State))
	}
	_, err := db.Exec(ctx, replayedSQL, by.Actor, by.Reason, ids, states, copies)
	return fetch.Wrap("record the replay", err)
}
