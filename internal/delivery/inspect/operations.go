package inspect

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/machine"
)

// Operation is a row of weir.operations: a change that a person made to an item.
type Operation struct {
	At        time.Time `json:"at"`
	Actor     string    `json:"actor"`
	Action    string    `json:"action"`
	FromState string    `json:"from_state"`
	ToState   string    `json:"to_state"`
	Reason    string    `json:"reason"`
	Act       int64     `json:"operation,omitempty"` // of which it is a part; 0 if none
}

// Operations returns what people did to an item, in the order of time.
func Operations(ctx context.Context, db machine.DB, id int64) ([]Operation, error) {
	return fetch.Structs[Operation](ctx, db, "read the actions that were taken on the item", `
SELECT at, actor, action, from_state,
       CASE WHEN action = 'replace' AND to_state = 'quarantined' THEN from_state ELSE to_state END, reason, coalesce(act_id, 0)
  FROM weir.operations
 WHERE item_id = $1
 ORDER BY id`, id)
}

const riskedSQL = `
SELECT d.id
  FROM weir.deliveries d
 WHERE d.attention
   AND d.state = 'uncertain'
   AND EXISTS (SELECT FROM weir.operations p WHERE p.item_id = d.id AND p.action = 'recover' AND ` + lostcommits.BasisSQL + ` = 'risk')`

// Risked returns the uncertain items that were recovered with machine.RiskAccepted before. They may have arrived
// earlier than their first_attempt_at says.
func Risked(ctx context.Context, db fetch.DB) (map[int64]bool, error) {
	ids, err := fetch.Values[int64](ctx, db, "find uncertain items that weir recover has resent before", riskedSQL)
	risked := map[int64]bool{}
	for _, id := range ids {
		risked[id] = true
	}
	return risked, err
}
