package torture

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// row is an item's row at the end.
type row struct {
	id         int64
	identifier string
	state      machine.State
	attempts   int
	lastError  string
	reason     string
	inserted   time.Time
	exposed    time.Time // the earliest time from which its age may count: all usage is older than any absence of relays
}

func (w *world) rows(ctx context.Context) (map[string]row, error) {
	found, _ := w.db().Query(ctx, `
SELECT id, identifier, state, attempts, coalesce(last_error, ''), coalesce(quarantine_reason, ''),
       inserted_at, least(inserted_at, (SELECT lower(absent) FROM weir.home))
  FROM weir.items
 WHERE exporter = 'stripe'`)
	rows := map[string]row{}
	var r row
	_, err := pgx.ForEachRow(found, []any{&r.id, &r.identifier, &r.state, &r.attempts, &r.lastError, &r.reason, &r.inserted, &r.exposed}, func() error {
		rows[r.identifier] = r
		return nil
	})
	return rows, err
}
