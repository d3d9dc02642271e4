package outboxtable

import (
	"context"
	"encoding/json"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// TableLag says that due rows wait in an outbox table. They count for each of its lanes: a row that can't be moved may
// not tell which it is meant for, and holds up the later rows of its key.
type TableLag struct {
	Subscription string    `json:"subscription"`
	Table        string    `json:"table"`
	Lanes        []string  `json:"lanes"`
	Since        time.Time `json:"since"`
	Seconds      float64   `json:"seconds"` // by the database's clock
}

// tableLagSQL looks into a table only if no move has emptied it for $2 seconds, and no held row is older anyway:
// an old snapshot makes that look expensive.
const tableLagSQL = `
WITH waiting AS MATERIALIZED (
    SELECT t.name, t.relation, t.settings,
           CASE WHEN held.since <= emptied OR emptied > now() - $2 * interval '1 second' THEN held.since
                ELSE least(held.since, weir.oldest_due_row(t.name, emptied)) END AS since
      FROM weir.outbox_tables t,
           LATERAL (SELECT min(h.since) AS since FROM weir.held_rows h WHERE h.subscription = t.name) held,
           greatest(t.emptied_at, now() - ($1::text::jsonb ->> t.name)::float8 * interval '1 second') emptied
)
SELECT name AS subscription, relation AS table, since, greatest(extract(epoch FROM now() - since), 0) AS seconds,
       ARRAY(SELECT DISTINCT item ->> 'lane' FROM jsonb_array_elements(settings -> 'items') item ORDER BY 1) AS lanes
  FROM waiting
 WHERE since IS NOT NULL
 ORDER BY since`

// ReadTableLags returns the outbox tables in which rows wait, the longest wait first. It may miss a wait that is shorter
// than overlook. emptiedAgo has, by subscription, how many seconds ago the caller last found nothing left to move: the
// database learns that only once a minute.
func ReadTableLags(ctx context.Context, db machine.DB, overlook time.Duration, emptiedAgo map[string]float64) ([]TableLag, error) {
	const step = "read the lag of the outbox tables"
	known, err := json.Marshal(emptiedAgo)
	if err != nil {
		return nil, fetch.Wrap(step, err)
	}
	return asjson.List[TableLag](ctx, db, step, tableLagSQL, string(known), overlook.Seconds())
}
