package machine

import "context"

// inheritedSQL relies on weir.stage(), which fills identity_hash in every schema but the first release's.
const inheritedSQL = `
SELECT coalesce((SELECT identity_hash IS NULL FROM weir.deliveries ORDER BY id LIMIT 1), false)`

// Inherited reports whether the database's oldest item was enqueued under the schema of release 77ac999, whose relays
// never removed items.
func Inherited(ctx context.Context, db DB) (inherited bool, err error) {
	rows, err := db.Query(ctx, inheritedSQL)
	err = One("read the oldest item", rows, err, &inherited)
	return inherited, err
}
