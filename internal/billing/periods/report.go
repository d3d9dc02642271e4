package periods

import (
	"context"
	"encoding/json"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

const statesSQL = `
SELECT result, substr(kind, length($1) + 1), now()
  FROM weir.audits
 WHERE starts_with(kind, $1) AND result IS NOT NULL AND next_at > now() - interval '26 hours'
 ORDER BY kind`

// States returns the state of each lane that has had a round recently.
func States(ctx context.Context, db machine.DB) ([]State, error) {
	rows := fetch.Rows(ctx, db, "load the progress of reading billing periods", statesSQL, kind)
	return fetch.Fields(rows, func(s *State) []any { return []any{s, &s.Lane, &s.Now} })
}

// Conflict is a running period of a subscription that weir bills in other bounds. The line of a maximum or of unique
// keys will be wrong: either the customer has two items on the meter, or a person has inserted another edge.
type Conflict struct {
	Tenant       string    `json:"tenant"`
	Meter        string    `json:"meter"`
	Subscription string    `json:"subscription"`
	Edge         time.Time `json:"edge"` // that divides the period
	ByHand       bool      `json:"by_hand"`
}

// conflictsSQL finds a subscription's tenants and meters by the edge at the end of its period, or for the newer of two
// items by the edge of the older one.
const conflictsSQL = `
SELECT DISTINCT ON (1, 2) k.tenant_key, k.meter, p.subscription, e.at, e.learnt IS NULL
  FROM (SELECT e.tenant_key, l.key AS meter, l.value AS customer, e.at
          FROM weir.edges e, jsonb_each_text(e.learnt) l
         WHERE e.learnt IS NOT NULL AND e.at > now() AND l.key IN (SELECT meter FROM weir.meters WHERE aggregate IN ('max', 'unique'))) k
  JOIN LATERAL (SELECT * FROM weir.periods p -- by index, whatever the statistics say
                 WHERE p.customer = k.customer COLLATE "C" AND p.meter = $2::text::jsonb ->> k.meter
                OFFSET 0) p ON p.exporter = $1 AND p.ends > now()
 CROSS JOIN LATERAL (
       SELECT * FROM weir.edges e
        WHERE e.tenant_key = k.tenant_key AND coalesce(e.kinds ->> k.meter, e.kind) = 'period' AND (k.meter = ANY (e.meters)) IS NOT FALSE
          AND e.at > p.begins + interval '1 minute' AND e.at < p.ends - interval '1 minute'
       OFFSET 0) e
 WHERE (e.learnt IS NULL OR e.learnt ->> k.meter = k.customer)
   -- An edge divides nothing that has no usage before it.
   AND EXISTS (SELECT FROM weir.windows w
                WHERE (w.tenant_key, w.meter) = (k.tenant_key, k.meter) AND w.aggregate IN ('max', 'unique') AND w.last_at >= p.begins AND w.from_at < e.at
               OFFSET 0)
 ORDER BY 1, 2, 4
 LIMIT 20`

// conflicts returns the first 20 conflicts.
func (r *round) conflicts(ctx context.Context, db DB) ([]Conflict, error) {
	return fetch.Structs[Conflict](ctx, db, "compare weir.edges with the subscriptions' billing periods",
		conflictsSQL, r.Lane, r.meterIDs())
}

// meterIDs returns the provider's ids by the meters' names, as JSON.
func (r *round) meterIDs() string {
	byName := map[string]string{}
	for _, m := range r.Meters {
		byName[m.Name] = r.meters[m.Event]
	}
	text, _ := json.Marshal(byName) // a map of texts: it can't fail
	return string(text)
}
