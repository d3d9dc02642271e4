package machine

import (
	"context"
	"fmt"
)

// hurrySQL doesn't compare the token: an item that has failed once more since a person saw it is still meant.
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

// Hurry makes pending items due now (T17), and returns their ids. That ends any Wait, so a relay judges them
// again. Their attempts and horizons stay as they are.
func (s *Store) Hurry(ctx context.Context, ids []int64, by Operator) ([]int64, error) {
	if err := by.Validate(); err != nil {
		return nil, fmt.Errorf("retry: %w", err)
	}
	return s.changed(ctx, "retry", hurrySQL, ids, by.Actor, by.Reason)
}
