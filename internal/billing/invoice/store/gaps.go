package store

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/machine"
)

const emptySQL = `
UPDATE weir.invoice_lines g
   SET status = 'equal', lacks = 0, compared_at = now(),
       result = result - '{causes,why}'::text[] || '{"status": "equal", "expected": "0", "difference": null}'`

// standsAloneSQL holds for the gap of such items.
const standsAloneSQL = `facts @> '{"Gap": {"cause": "expired"}}'`

const coveredGapsSQL = emptySQL + `
 WHERE unsettled AND exporter = $1 AND invoice = '' AND status <> 'equal' AND NOT ` + standsAloneSQL + `
   AND EXISTS (SELECT FROM weir.invoice_lines l
                WHERE (l.exporter, l.mode, l.customer, l.meter) = (g.exporter, g.mode, g.customer, g.meter)
                  AND l.invoice <> '' AND l.status <> 'not_compared' AND NOT l.result ? 'replaced_by'
                  AND NOT l.facts -> 'Line' ? 'Forgiven'
                  AND l.period_start <= g.period_start AND l.period_end >= g.period_end)`

// EmptyCoveredGaps empties the unsettled gaps that one line covers, as when a draft was finalized.
func EmptyCoveredGaps(ctx context.Context, db machine.DB, lane string) error {
	_, err := db.Exec(ctx, coveredGapsSQL, lane)
	return fetch.Wrap("record that an invoice now covers unbilled usage", err)
}

const emptyGapsSQL = emptySQL + `
  FROM unnest($4::text[], $5::text[]) gone (name, which)
 WHERE (exporter, mode, customer, invoice, part) = ($1, $2, gone.name, '', gone.which) AND status <> 'equal' AND period_start > $3`

// EmptyGaps empties the gaps that no longer exist, each named by its customer and part. It leaves one whose items
// retention may have removed, as it may have up to forgotten.
func EmptyGaps(ctx context.Context, c *scope.Config, customers, parts []string, forgotten time.Time) error {
	_, err := c.DB.Exec(ctx, emptyGapsSQL, c.Lane, c.Records.Mode(), forgotten, customers, parts)
	return fetch.Wrap("record that an invoice now covers unbilled usage", err)
}

const dropGapsSQL = `
DELETE FROM weir.invoice_lines
 WHERE exporter = $1 AND invoice = '' AND status = 'equal' AND carries = 0 AND written_off = 0
   AND facts #> '{Gap,covered}' IS NULL`

// DropGaps removes the empty gaps about which nothing was decided, and reports whether there were any. One that its
// period covers outlasts the proof.
func DropGaps(ctx context.Context, db machine.DB, lane string) (bool, error) {
	dropped, err := db.Exec(ctx, dropGapsSQL, lane)
	return dropped.RowsAffected() > 0, fetch.Wrap("unlist usage that an invoice now covers", err)
}
