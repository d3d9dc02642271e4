package admin

import (
	"context"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/subscription"
)

// Subscriptions returns the status of each subscription. As far as the role may, it also tries whether a cut would work.
func (db *Database) Subscriptions(ctx context.Context) ([]subscription.Status, error) {
	all, err := subscription.ReadStatus(ctx, db)
	for i, s := range all {
		if err := subscription.Rehearse(ctx, db, s.Name); err != nil && !pgerr.Missing(err) {
			all[i].Problem = pgerr.Text(err)
		}
	}
	return all, err
}
