package reconcile

import (
	"context"

	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/compare"
)

// Steps returns what Run does after each of its pauses.
func (r *Reconciler) Steps() func(context.Context) error {
	return (&roundLoop{Reconciler: r, backoff: 1}).step
}

// Apply does what Review does after it has compared, so that a test can act in between.
func (r *Reconciler) Apply(ctx context.Context, report *Examination) (confirmed int, err error) {
	findings := make([]compare.Comparison, len(report.Comparisons))
	for i := range findings {
		findings[i] = *report.Comparisons[i].unpack()
	}
	confirmed, err = r.repairs.CorrectAndRecord(ctx, findings)
	for i := range findings { // an hour that was corrected agrees now
		report.Comparisons[i] = pack(&findings[i])
	}
	if err != nil {
		return confirmed, err
	}
	return confirmed, r.finishApplying(ctx, report)
}

// ProveMissing returns why the items can't be what the provider lacks, or nil if they can.
func (r *Reconciler) ProveMissing(ctx context.Context, f *Comparison, ids []int64) error {
	_, err := r.Rest(ctx, f, ids)
	return err
}
