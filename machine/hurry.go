package machine

import (
	"context"
	"fmt"
)

// hurrySQL doesn't compare lease_token: the operator still wants to retry an item that has failed again since they saw
// it.
const hurrySQL = `
WITH changed AS (
    UPDATE weir.deliveries d
       SET from_state = 'pending',
           next_attempt_at = least(d.next_attempt_at, clock_timestamp()),
           wait_reason = NULL,
           wait_key = NULL
     WHERE d.id = ANY ($1::bigint[])
       AND d.state = 'pending'
    RETURNING d.id
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $2, 'retry', id, 'pending', 'pending', $3 FROM changed
RETURNING item_id`

// Hurry makes pending items due now (T17), and returns their ids. It ends any Wait, so a relay decides again whether
// the items can be sent. Their attempt counts and horizons don't change.
func (s *Store) Hurry(ctx context.Context, ids []int64, by Operator) ([]int64, error) {
	if err := by.Validate(); err != nil {
		return nil, fmt.Errorf("retry: %w", err)
	}
	return s.changed(ctx, "retry", hurrySQL, ids, by.Actor, by.Reason)
}
