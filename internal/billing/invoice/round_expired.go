package invoice

import (
	"cmp"
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/billing/invoice/internal/events"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// takeExpired abandons the expired items that the policy can settle, and makes their customers due. Others are only
// looked at again in a sweep.
func (r *round) takeExpired(ctx context.Context) error {
	search := r.surveyor()
	ids := r.Position.Ids()
	before := append(r.Expired, make([]int64, len(search.Ledger()))...)
	r.Expired = make([]int64, len(search.Ledger()))
	for i, part := range search.Ledger() {
		due := map[verdict.Account][]*ledger.Entry{}
		err := part.Each(ctx, ledger.Expired, func(it *ledger.Entry) {
			r.Expired[i] += it.ID
			if policy := r.policy(it.Meter); policy.Carry && policy.Limit.Valid && it.At.Before(r.now.Add(-events.Stay)) {
				of := verdict.Account{Customer: cmp.Or(ids[it.Customer], it.Customer), Meter: it.Meter}
				due[of] = append(due[of], it)
			}
		})
		if err != nil {
			return err
		} else if !r.Sweeping() && r.Expired[i] == before[i] {
			continue
		}
		for of, items := range due {
			if err := search.TakeExpired(ctx, part, of, items); err != nil {
				r.noteProblem(fmt.Errorf("settle items that are too old to send: %w", err))
				r.Expired[i] = 0
			}
			r.Watched = append(r.Watched, of.Customer)
			r.Due = append(r.Due, of.Customer)
		}
	}
	return nil
}
