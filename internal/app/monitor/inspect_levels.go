package monitor

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/problem"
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
		line := fmt.Sprintf("%s: {aggregate: %s, …}", h.Meter, h.Aggregate)
		fix := fmt.Sprintf("To bill them, also for the time since, put `%s` back into usage.meters as it was, and restart the relays. "+
			"To end them, run `weir usage end-levels %s`.", line, h.Meter)
		found := in.Add(count.LevelsHeld, fix,
			"no relay has the meter %s in its settings, so its levels aren't billed, such as that of tenant %q", h.Meter, h.Tenant)
		found.Subject = problem.Subject{Meter: h.Meter, Tenant: h.Tenant}
		found.Since = &h.Since
		if !h.Overdue {
			found.Set(problem.Note)
		}
	}
	return err
}

// addMovedKeys asks what a key means that is in two series, once for each meter.
func (in *Inspection) addMovedKeys(ctx context.Context) error {
	all, err := count.ReadMovedKeys(ctx, in.DB)
	for _, m := range all {
		const fix = `Give the meter "same_key: moves" if a key's new level ends its earlier one, or "same_key: adds" if ` +
			`both are owed, as for a replica. Then restart the relays`
		p := in.Add(count.SameKey, fix,
			"on meter %s, %s got a level under other dimensions while the earlier one went on, such as %q of tenant %q in %s. "+
				"The earlier level isn't billed from then on, until you answer",
			m.Meter, units.Plural(int(m.Keys), "key"), m.Key, m.Tenant, m.Dimensions)
		p.Subject = problem.Subject{Meter: m.Meter, Tenant: m.Tenant}
		p.Since = &m.Since
	}
	return err
}
