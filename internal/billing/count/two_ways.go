package count

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file has the answers to a pass's suspicion that a meter's events are recorded in two ways. The SQL function
// weir.notice_two_ways has the signs.

// TwoWays is why the windows of such a meter are held.
const TwoWays = "two_ways"

// Copies is the raw usage of a tenant that another way has recorded too.
type Copies struct {
	TenantKey string `json:"tenant_key"`
	Events    int64  `json:"events"`
	Amount    string `json:"amount"` // an exact decimal
}

// MetersWithTwoWays returns the meters that wait for an answer.
func MetersWithTwoWays(ctx context.Context, db store.Queryer) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for meters whose usage is recorded in two ways",
		`SELECT meter FROM weir.two_ways WHERE since IS NOT NULL ORDER BY meter`)
}

const settleTwoWaysSQL = `
SELECT coalesce(tenant, ''), coalesce(events, 0), coalesce(trim_scale(amount)::text, '')
  FROM weir.settle_two_ways($1, $2, $3)
 ORDER BY tenant COLLATE "C"`

// SettleTwoWays answers whether a meter's two ways have the same events, and returns the copies that were recorded before
// a time. If same, it takes them back. asked is false if the meter waits for no answer. Roll tx back for a preview.
func SettleTwoWays(ctx context.Context, tx pgx.Tx, meter string, same bool, before time.Time) (all []Copies, asked bool, err error) {
	all, err = fetch.Structs[Copies](ctx, tx, "apply the decision about usage that is recorded in two ways",
		settleTwoWaysSQL, meter, same, before)
	asked = len(all) > 0
	return slices.DeleteFunc(all, func(c Copies) bool { return c.Events == 0 }), asked, err
}
