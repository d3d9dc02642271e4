package reconcile

import (
	"context"

	"github.com/weir-relay/weir/machine"
)

// forgotten returns a function that reports whether weir's sum of a bucket may lack something: accepted items that were
// removed, or what was confirmed, which goes after Keep unless the hour differs. Call it after reading the buckets, so
// that it covers a removal at the same time.
func (r *Reconciler) forgotten(ctx context.Context) (func(*bucket) bool, error) {
	now, err := r.now(ctx)
	if err != nil {
		return nil, err
	}
	removed, err := machine.RemovedUntil(ctx, r.config.DB, r.config.Exporter)
	return func(b *bucket) bool {
		return !b.Hour.After(removed) || !b.drifted && b.Hour.Before(now.Add(-r.config.Keep))
	}, err
}

// skipForgotten keeps forgotten buckets from taking a round's requests: as the oldest, they would always come first.
func (r *Reconciler) skipForgotten(ctx context.Context, buckets map[Key]*bucket, skip map[Key]bool) error {
	if len(buckets) == 0 {
		return nil
	}
	forgotten, err := r.forgotten(ctx)
	if err != nil {
		return err
	}
	for k, b := range buckets {
		if forgotten(b) {
			skip[k] = true
		}
	}
	return nil
}

// forget takes back all that the comparison has concluded from the sums.
func (f *Comparison) forget() {
	f.Status = Forgotten
	f.Why = "weir may have removed a part of what it sent in this hour, so the sums prove nothing: ask the provider"
	for i := range f.Doubts {
		if d := &f.Doubts[i]; d.Verdict != Reported {
			d.Verdict, d.Why = CannotTell, f.Why
		}
	}
}
