package stripe

import (
	"context"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
)

// admitCombination returns nil if the event may be sent. It quarantines an event that would exceed Stripe's limit on
// distinct combinations of dimensions for a customer and meter. Stripe would accept such an event, and drop it
// afterwards.
func (e *Exporter) admitCombination(ctx context.Context, ev *payload.Event) *exporter.Outcome {
	if len(ev.Dimensions) == 0 || e.cfg.Combinations == nil || e.cfg.MaxCombinations < 0 {
		return nil
	}
	switch ok, err := e.cfg.Combinations.Reserve(ctx, e.mode, ev, e.cfg.MaxCombinations); {
	case err != nil:
		return postpone("combinations_unread", err.Error(), 0)
	case !ok:
		return quarantine(payload.Problemf("dimension_limit", "%s already has %d combinations of dimension values on meter "+
			"%q, so Stripe would drop this event, which adds another",
			ev.Customer, e.cfg.MaxCombinations, ev.Meter))
	}
	return nil
}
