package imported

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// SubscribedWithin takes the tenants, meters and times of some totals, and the starts of their days. For each, it returns
// when its customer has subscribed or got the tenant within that day, or nil.
func SubscribedWithin(ctx context.Context, tx pgx.Tx, tenants, meters []string, dated, days []time.Time) ([]*time.Time, error) {
	return fetch.Value[[]*time.Time](ctx, tx, "check whether customers subscribed during the days of these totals",
		`SELECT weir.subscribed_within($1, $2, $3, $4)`, tenants, meters, dated, days)
}
