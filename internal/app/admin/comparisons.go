package admin

import (
	"context"

	"github.com/weir-relay/weir/internal/billing/follow"
)

// Comparisons returns how the followed tables last compared with their usage.
func (db *Database) Comparisons(ctx context.Context) ([]follow.Comparison, error) {
	if len(db.Settings.Usage.Tables) == 0 { // the role then need not read the results
		return nil, nil
	}
	return follow.ReadComparisons(ctx, db)
}

// tableGaps returns the followed tables that aren't compared with their usage.
func (db *Database) tableGaps(ctx context.Context) []Gap {
	const unknown = "weir doesn't know whether your followed tables agree with the recorded usage, because "
	if len(db.Settings.Usage.Tables) > 0 && !db.Settings.Usage.Comparison.Enabled {
		return []Gap{{Link: Recorded, Text: unknown + "the comparison is off (`usage.comparison.enabled`)."}}
	}
	comparisons, err := db.Comparisons(ctx)
	if err != nil {
		return []Gap{{Link: Recorded, Text: unknown + "the comparison's results can't be read."}}
	}
	gaps := []Gap{}
	for _, c := range comparisons {
		if !c.Compared() {
			gaps = append(gaps, Gap{Link: Recorded, Text: c.Summary() + "."})
		}
	}
	return gaps
}
