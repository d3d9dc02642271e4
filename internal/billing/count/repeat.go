package count

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/machine"
)

var repeatSQL = statement("repeat", store.Variables{"meter": "$1::text"})

// RepeatLevels has each tenant's level of a meter sent again, unless it is 0, the period of a last value
// already has one, or the tenant's subscription has ended. The next cut sends it.
// Of many thousand tenants, a call takes a portion that grows with the time since the last one.
// Any number of relays may call it at any time.
func RepeatLevels(ctx context.Context, db machine.DB, meter string) error {
	_, err := db.Exec(ctx, repeatSQL, meter)
	return fetch.Wrap("repeat the levels of "+meter, err)
}
