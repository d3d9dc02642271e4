package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file reads what people may have done about the usage of rejected items, without touching the items.

// writtenOffSQL finds the lines whose write-off covers items that wait for a person. Decisions of earlier releases
// don't say so, but have left nothing open. In the lanes $3, a line may name its customer otherwise than the items do.
const writtenOffSQL = `
SELECT exporter, mode, meter, period_start,
       period_end + CASE invoice WHEN '' THEN interval '1 second' ELSE '0' END,
       coalesce(facts #> '{Line,Aliases}', '[]') || to_jsonb(customer)
  FROM weir.invoice_lines
 WHERE exporter = ANY ($1)
   AND (customer = ANY ($2) OR exporter = ANY ($3))
   AND written_off <> 0
   AND (decisions @? '$[*].stuck' OR NOT unsettled AND result @> '{"causes": [{"code": "rejected"}]}')`

// correctedSQL returns when a producer last enqueued in a lane, after the item $2. Where items were removed, a
// correction of more than a day ago may be among them.
const correctedSQL = `
SELECT greatest(
       (SELECT inserted_at
          FROM weir.outbox
         WHERE exporter = $1 AND id > $2 AND subject_kind NOT IN ('window', 'carry') AND subject_ref !~ '~\d+$'
         ORDER BY id DESC
         LIMIT 1),
       (SELECT now() - interval '1 day' FROM weir.removed_items WHERE exporter = $1 LIMIT 1),
       'epoch')`

// WriteOff is an invoice line whose write-off covers the items that wait for a person.
type WriteOff struct {
	Lane, Mode, Meter string
	Start, End        time.Time
	Names             []string // of its customer
}

// WriteOffs returns those of some customers in some lanes, and all in the lanes whose customers have aliases.
func WriteOffs(ctx context.Context, db DB, lanes, customers, aliased []string) ([]WriteOff, error) {
	return fetch.Structs[WriteOff](ctx, db, "read write-offs", writtenOffSQL, lanes, customers, aliased)
}

// CorrectedUntil returns the latest time at which a producer may have enqueued in a lane, after an item.
func CorrectedUntil(ctx context.Context, db DB, lane string, after int64) (time.Time, error) {
	return fetch.Value[time.Time](ctx, db, "look for corrections", correctedSQL, lane, after)
}
