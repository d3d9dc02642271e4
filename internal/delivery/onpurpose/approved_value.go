package onpurpose

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

const approvedSQL = `
SELECT EXISTS (SELECT FROM weir.operations WHERE item_id = $1 AND action = 'requeue' AND basis = 'max_value')`

// ValueApproved reports whether an item no longer waits because of its meter's max_value: a person has requeued it from
// that quarantine.
func ValueApproved(ctx context.Context, db machine.DB, item int64) (bool, error) {
	return fetch.Value[bool](ctx, db, "look whether a person has approved its value", approvedSQL, item)
}
