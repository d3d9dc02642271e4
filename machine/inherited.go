package machine

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const inheritedSQL = `
SELECT coalesce((SELECT inherited FROM weir.deliveries ORDER BY id LIMIT 1), false)`

// Inherited reports whether the database's oldest item was enqueued under the schema of release 0.1.0, whose relays
// never removed items.
func Inherited(ctx context.Context, db DB) (inherited bool, err error) {
	return fetch.Value[bool](ctx, db, "read the oldest item", inheritedSQL)
}
