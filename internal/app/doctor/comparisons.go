package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/app/follow"
)

// comparisons says how far each followed table was compared with its bill. What differs is a problem of the overview.
func (d *Doctor) comparisons(ctx context.Context) {
	const check = "tables"
	if len(d.Config.Usage.Tables) == 0 {
		return
	}
	if !d.Config.Usage.Comparison.Enabled {
		d.add(check, Note, "`weir usage audit --compare` does it once",
			"no table is compared with what it was billed, since usage.comparison.enabled is false")
		return
	}
	comparisons, err := follow.ReadComparisons(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	for _, c := range comparisons {
		if c.Compared() && !c.Differs() {
			d.add(check, OK, "", "%s", c.Summary())
		} else {
			d.add(check, Note, "see docs/comparison.md", "%s", c.Summary())
		}
	}
}
