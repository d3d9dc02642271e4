package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/engine/collect/follow"
)

// checkComparisons reports what the comparison of followed tables has found, and where it falls short.
func checkComparisons(ctx context.Context, in *Inspection) error {
	if len(in.Settings.Usage.Tables) == 0 {
		return nil
	}
	return in.addAll(follow.ComparisonProblems(ctx, in.DB, in.Settings.Usage.Comparison))
}
