package monitor

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/engine/count/report"
)

// addHeldLevels asks about each meter that has levels, and that no relay has in its settings. While a deployment or a
// scheduled run may still bring it back, that is only a note.
func (in *Inspection) addHeldLevels(ctx context.Context, p report.Progress) error {
	if !p.HoldsLevels {
		return nil
	}
	held, err := count.ReadHeldLevels(ctx, in.DB)
	for _, h := range held {
		level := health.Info
		if h.Overdue {
			level = health.Warn
		}
		line := fmt.Sprintf("%s: {aggregate: %s, …}", h.Meter, h.Aggregate)
		fix := fmt.Sprintf("To bill them, also for the time since, put `%s` back into usage.meters as it was, and restart the relays. "+
			"To end them, run `weir usage end-levels %s`.", line, h.Meter)
		found := in.Add("usage.levels_held", level, fix,
			"no relay has the meter %s in its settings, so its levels aren't billed, such as that of tenant %q", h.Meter, h.Tenant)
		found.Subject = health.Subject{Meter: h.Meter, Tenant: h.Tenant}
		found.Since = &h.Since
		found.Unbilled = h.Overdue
	}
	return err
}
