package evidence

import (
	"context"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

var _ lane.Prober = (*Records)(nil)

// Probe implements lane.Prober.
func (r *Records) Probe(ctx context.Context) error { return r.account.Probe(ctx) }
