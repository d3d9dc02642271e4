package reconcile

import (
	"context"
)

// Steps returns what Run does after each of its pauses.
func (r *Reconciler) Steps() func(context.Context) error {
	return (&roundLoop{Reconciler: r, backoff: 1}).step
}

// Apply does what Review does after it has compared, so that a test can act in between.
func (r *Reconciler) Apply(ctx context.Context, report *Examination) (confirmed int, err error) {
	confirmed, err = r.repairs.CorrectAndRecord(ctx, report.Comparisons)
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
