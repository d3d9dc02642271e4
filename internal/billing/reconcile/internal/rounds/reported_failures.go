package rounds

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/unverified"
)

// A failure with a named item is resolved once the item is finished or gone. One without is resolved once no item from
// before the report waits for confirmation: whatever failed has been found by then.
const resolveReportedSQL = `
UPDATE weir.suspects s
   SET settled_at = clock_timestamp()
 WHERE s.exporter = $1
   AND s.settled_at IS NULL
   AND CASE WHEN s.identity IS NOT NULL
            THEN NOT EXISTS (SELECT FROM weir.items_by_identity(ARRAY[s.identity]) WHERE state NOT IN ('rejected', 'confirmed'))
            WHEN ` + unverified.RowSQL + `
            THEN NOT EXISTS (SELECT FROM ` + unverified.ItemSQL + `)
            ELSE s.reported_at < $2
             AND NOT EXISTS (
                 SELECT FROM weir.deliveries d
                  WHERE d.accepted_at IS NOT NULL
                    AND d.confirmed_at IS NULL
                    AND d.state = 'accepted'
                    AND d.exporter = $1
                    AND d.accepted_at <= s.reported_at)
             AND NOT EXISTS (SELECT FROM weir.packs WHERE unconfirmed > 0 AND exporter = $1 AND accepted_from <= s.reported_at)
       END`

// ResolveReported resolves the failures that need nothing more. If an item is accepted only after
// its report, the transaction that accepts it rejects it (weir.apply_reports).
func ResolveReported(ctx context.Context, d *lane.Shard) error {
	_, err := d.DB.Exec(ctx, resolveReportedSQL, d.Config.Exporter, d.Limit)
	return fetch.Wrap("resolve reported failures", err)
}
