package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/machine"
)

// duplicated returns the buckets with items of the kind config.Duplicates that a lost history may have sent with other
// values, and the requests that cover them. There are none but for a while after a failover that has lost commits.
func (r *Reconciler) duplicated(ctx context.Context, limit time.Time) (buckets map[Key]*bucket, requests []request, err error) {
	s := scope{to: time.Unix(hourOf(limit), 0).UTC()}
	candidates, since := map[Key]*bucket{}, limit
	err = r.each(ctx, func(v *row) error {
		u, ok := r.config.Records.Usage(&v.item)
		if k := keyOf(v.item.Mode, u); ok && u.Cancels == nil && s.contains(k) {
			if b := at(candidates, k); b.oldest.IsZero() || v.accepted.Before(b.oldest) {
				b.oldest = v.accepted
			}
			if k.Hour.Before(since) {
				since = k.Hour
			}
		}
		return nil
	}, fromLostSQL+` AND o.subject_kind = $2`, r.config.Exporter, r.config.Duplicates)
	if err != nil {
		return nil, nil, fmt.Errorf("read items of a lost history: %w", err)
	}
	skip := map[Key]bool{}
	if err := r.drifted(ctx, s, func(k Key, _ time.Time, rests bool) { skip[k] = rests }); err != nil {
		return nil, nil, err
	}
	if err := r.skipInFlight(ctx, candidates, skip); err != nil {
		return nil, nil, err
	}
	if requests = plan(candidates, skip); len(requests) == 0 {
		return nil, nil, nil
	}
	// Events are accepted after their hour has begun, but for the few minutes that clocks may differ.
	s.among = candidates
	buckets, _, err = r.group(ctx, s, awaitingSQL, r.config.Exporter, since.Add(-time.Hour))
	return buckets, requests, err
}

// hurryDuplicates puts first the candidates with items that a lost history may have sent with other values: their bill
// stays wrong until they are compared, so they don't wait behind a backlog.
func (r *Reconciler) hurryDuplicates(ctx context.Context, candidates map[Key]*bucket) error {
	if r.config.Correct == nil || len(candidates) == 0 {
		return nil
	}
	err := r.each(ctx, func(v *row) error {
		if u, ok := r.config.Records.Usage(&v.item); ok && u.Cancels == nil {
			if b := candidates[keyOf(v.item.Mode, u)]; b != nil {
				b.oldest = time.Unix(0, 0)
			}
		}
		return nil
	}, fromLostSQL+` ORDER BY d.id DESC LIMIT $2`, r.config.Exporter, mostHurried)
	return machine.Wrap("read items of a lost history", err)
}

// mostHurried is how many items hurryDuplicates reads, the latest first.
const mostHurried = 10_000

// hasDuplicates reports whether there are such items.
func (r *Reconciler) hasDuplicates(ctx context.Context) (any bool, err error) {
	err = r.config.DB.QueryRow(ctx, `SELECT EXISTS (`+fromLostSQL+` AND o.subject_kind = $2)`, r.config.Exporter, r.config.Duplicates).Scan(&any)
	return any, machine.Wrap("look for items of a lost history", err)
}
