package evidence

import (
	"context"

	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

var _ reconcile.Prober = (*Records)(nil)

// Probe implements reconcile.Prober.
func (r *Records) Probe(ctx context.Context) error { return r.account.Probe(ctx) }
