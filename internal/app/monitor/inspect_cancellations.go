package monitor

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/providers"
)

// forbiddenCancellationsSQL finds a lane's open cancellations whose latest attempt got HTTP 403. It reads the outbox only
// for items with that error.
const forbiddenCancellationsSQL = `
SELECT d.id
  FROM weir.deliveries d
 WHERE d.open AND d.exporter = $1 AND d.id >= $2
   AND CASE WHEN strpos(d.last_error, ': HTTP 403') > 0
            THEN (SELECT o.subject_kind = 'adjustment' FROM weir.outbox o WHERE o.id = d.id LIMIT 1) END
 ORDER BY d.exporter, d.id`

// CheckCancellations looks for cancellations that Stripe refuses for a missing permission. Most users never cancel, so a
// key without that permission is only a problem once a cancellation waits.
func CheckCancellations(ctx context.Context, in *Inspection) error {
	for lane := range sorted.Map(in.Settings.Lanes) {
		if in.Settings.Promises(lane) != provider.Stripe {
			continue
		}
		ids, err := fetch.Values[int64](ctx, in.DB, "find cancellations that wait for a permission",
			forbiddenCancellationsSQL, lane, in.openFrom[lane])
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			continue
		}
		fix := fmt.Sprintf("give the lane's key the permission to write meter event adjustments today, "+
			"since Stripe only cancels an event for 24 hours; weir show %d has Stripe's reply", ids[0])
		in.Add(providers.CancellationForbidden, fix,
			"Stripe refuses %s of lane %s with HTTP 403, so the usage is still billed",
			units.Plural(len(ids), "cancellation"), lane)
	}
	return nil
}
