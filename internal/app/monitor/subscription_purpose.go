package monitor

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/app/purpose"
	"github.com/weir-relay/weir/internal/base/fetch"
)

const subscriptionLanesSQL = `
SELECT ARRAY(SELECT item ->> 'lane' FROM weir.outbox_tables, jsonb_array_elements(settings -> 'items') item WHERE name = $1)`

// mayCarryUsage reports false only if a subscription's rows are known to be messages. A view may name any lane.
func (in *Inspection) mayCarryUsage(ctx context.Context, subscription string) bool {
	all, err := purpose.Read(ctx, in.DB, in.Settings)
	if err != nil {
		return true
	}
	lanes, err := fetch.Value[[]string](ctx, in.DB, "read the lanes of a subscription", subscriptionLanesSQL, subscription)
	if err != nil || len(lanes) == 0 {
		return !all.OnlyMessages()
	}
	return slices.ContainsFunc(lanes, func(lane string) bool { return !all[lane].OnlyMessages() })
}
