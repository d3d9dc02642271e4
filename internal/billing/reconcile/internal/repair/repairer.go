package repair

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// Repairer repairs the hours of one lane.
type Repairer struct {
	*lane.Lane
	events     sync.Map     // what searches have found, by identifier and payload of items in doubt
	remembered atomic.Int64 // how many were stored there
}

// Conclude confirms or records what so many requests have found. It returns how many more it has made.
func (r *Repairer) Conclude(ctx context.Context, all *lane.Run, findings []compare.Comparison,
	made int) (searches int, err error) {
	if searches, err = r.WeighLosses(ctx, all, findings); err == nil {
		searches += all.UncountedRequests
		all.UncountedRequests = 0
		err = r.Spend(ctx, searches)
	}
	if err != nil {
		return searches, err
	}
	confirmed, err := r.CorrectAndRecord(ctx, findings)
	compare.LogRound(r.Lane, findings, confirmed, made+searches)
	return searches, err
}

// CorrectAndRecord corrects the hours that relays may correct, confirms those that agree, and records the drifts of the
// others. It returns how many items it confirmed.
func (r *Repairer) CorrectAndRecord(ctx context.Context, findings []compare.Comparison) (confirmed int, err error) {
	return compare.Record(ctx, r.Lane, findings, r.correct)
}
