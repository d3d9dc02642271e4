package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/engine/collect/follow"
)

// checkTriggers reports triggers that lack privileges, or misread their table.
func checkTriggers(ctx context.Context, in *Inspection) error {
	if !in.Counts() {
		return nil
	}
	faults, err := follow.ReadFaults(ctx, in.DB)
	return in.addAll(faults.Problems, err)
}
