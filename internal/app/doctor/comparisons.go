package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/billing/follow"
)

// comparisons names the followed tables that agree with their usage, and what was left out. The overview reports those
// that differ or aren't compared.
func (d *Doctor) comparisons(ctx context.Context) {
	const check = "tables"
	if len(d.Config.Usage.Tables) == 0 || !d.Config.Usage.Comparison.Enabled {
		return
	}
	comparisons, err := follow.ReadComparisons(ctx, d.db)
	if err != nil {
		return // the overview reports that too
	}
	for _, c := range comparisons {
		if c.Compared() && !c.Differs() {
			d.add(check, OK, "", "%s", c.Summary())
		}
	}
}
