package invoice

import (
	"cmp"
	"context"
	"errors"
	"maps"
)

// eachAccount calls settle for the accounts that an interrupted pass hasn't had. What has changed since that began is
// due again in the next round.
func (r *round) eachAccount(ctx context.Context, due []account,
	settle func(context.Context, account, map[int64]wait) error) error {
	r.Settling = cmp.Or(r.Settling, &settling{Began: r.now, Updated: len(r.Updated), Waits: map[int64]wait{}})
	pass := r.Settling
	for _, a := range due {
		if cmp.Or(cmp.Compare(a.Customer, pass.After[0]), cmp.Compare(a.Meter, pass.After[1])) <= 0 {
			continue
		}
		if err := settle(ctx, a, pass.Waits); err != nil {
			pass.Failed = append(pass.Failed, a.Customer)
			if !errors.Is(err, ErrChanged) {
				r.unread = cmp.Or(r.unread, err)
			}
		}
		pass.After = [2]string{a.Customer, a.Meter}
		if err := r.checkpoint(ctx, false); err != nil {
			return err
		}
	}
	maps.DeleteFunc(pass.Waits, func(_ int64, w wait) bool { return w.State == "" })
	r.Waits = pass.Waits
	r.Updated = append(pass.Failed, r.Updated[pass.Updated:]...)
	r.SettledAt = pass.Began
	r.Settling = nil
	return nil
}
