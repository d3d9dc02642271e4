package reconcile

import (
	"context"

	"github.com/weir-relay/weir/machine"
)

const overtakenSQL = `
SELECT EXISTS (
       SELECT FROM weir.deliveries
        WHERE id = ANY ($1::bigint[])
          AND state = 'confirmed')`

// markOvertaken postpones the buckets of which another round has confirmed items since they were collected. Their confirmed
// totals may contain those items, which would then count twice. Call it after the totals are read.
func (r *site) markOvertaken(ctx context.Context, buckets map[Key]*bucket) error {
	for _, b := range buckets {
		ids := b.ids(r.Label)
		if part := b.parts[r.Label]; len(ids) == 0 || part.Events == 0 && part.Sum.IsZero() {
			continue
		}
		var overtaken bool
		if err := r.DB.QueryRow(ctx, overtakenSQL, ids).Scan(&overtaken); err != nil {
			return machine.Wrap("look for items that were confirmed meanwhile", err)
		}
		b.inFlight = b.inFlight || overtaken
	}
	return nil
}
