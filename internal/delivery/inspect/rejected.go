package inspect

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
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

// WriteOff is an invoice line whose write-off covers the items that wait for a person.
type WriteOff struct {
	Lane, Mode, Meter string
	Start, End        time.Time
	Names             []string // of its customer
}

// WriteOffs returns those of some customers in some lanes, and all in the lanes whose customers have aliases.
func WriteOffs(ctx context.Context, db machine.DB, lanes, customers, aliased []string) ([]WriteOff, error) {
	return fetch.Structs[WriteOff](ctx, db, "read write-offs", writtenOffSQL, lanes, customers, aliased)
}
