package monitor

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// keyMessagesSQL reads the messages of each key from an id on. $3 is a JSON object of those ids, and $2 the lowest.
const keyMessagesSQL = `
SELECT d.id, k.key, coalesce((SELECT o.subject_ref FROM weir.outbox o WHERE o.id = d.id LIMIT 1), ''), d.first_attempt_at,
       d.state IN ('rejected', 'quarantined') OR d.abandoned_at IS NOT NULL
  FROM weir.deliveries d
 CROSS JOIN LATERAL (SELECT coalesce(d.source, '') || chr(31) || coalesce(d.order_key, '')) k (key)
 WHERE d.exporter = $1
   AND d.id >= $2
   AND d.id >= ((SELECT $3::text::jsonb) ->> k.key)::bigint
 ORDER BY d.id`

// KeyMessage is an item of a key.
type KeyMessage struct {
	ID           int64
	Key          string // see MessageKey
	SubjectRef   string
	FirstAttempt *time.Time // nil if it has had none
	Stopped      bool       // it is rejected, quarantined or abandoned
}

// MessageKey joins an item's source and order key.
func MessageKey(source, orderKey string) string { return source + "\x1f" + orderKey }

// ReadKeyMessages calls visit for the messages of some keys in a lane, by rising id. from has the first id to read for
// each key, and at least one. No index has the keys of delivered items, so it reads all rows from the lowest id on.
func ReadKeyMessages(ctx context.Context, db machine.DB, lane string, from map[string]int64, visit func(KeyMessage)) error {
	firstIDs, err := json.Marshal(from)
	if err != nil {
		return err
	}
	lowest := slices.Min(slices.Collect(maps.Values(from)))
	var m KeyMessage
	rows := fetch.Rows(ctx, db, "read the messages of the replayed ordering keys", keyMessagesSQL, lane, lowest, string(firstIDs))
	return rows.Each([]any{&m.ID, &m.Key, &m.SubjectRef, &m.FirstAttempt, &m.Stopped}, func() error {
		visit(m)
		return nil
	})
}
