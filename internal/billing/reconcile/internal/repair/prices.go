package repair

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/machine"
)

// billedAlike reports whether it makes no difference to the bill which of the windows sends an amount.
func (r *Repairer) billedAlike(ctx context.Context, f *compare.Comparison, windows []*window) (bool, error) {
	if len(windows) == 1 {
		return true, nil
	}
	var tenants, dimensions []string
	var times []time.Time
	for _, w := range windows {
		e := w.first()
		tenants = append(tenants, e.TenantKey)
		times = append(times, e.At)
		dimensions = append(dimensions, dimensionsOf(&e.Item))
	}
	in := f.Bucket.Shards.Get(windows[0].first().Database)
	if in.PeriodEnds == nil {
		return false, nil
	}
	ends, err := in.PeriodEnds(ctx, tenants, times)
	if err != nil || len(slices.CompactFunc(ends, time.Time.Equal)) > 1 {
		return false, fetch.Wrap("read billing periods", in.Wrap(err))
	}
	if len(slices.Compact(dimensions)) == 1 {
		return true, nil
	}
	return r.hasOnePrice(ctx, f.Key, times[0])
}

const subscribedSQL = `
SELECT EXISTS (SELECT FROM weir.periods WHERE exporter = $1 AND customer = $2 AND meter = $3 AND begins <= $4 AND ends > $4)`

// hasOnePrice reports whether all dimensions are known to cost the same at a time. The price of a Stripe subscription's
// item ignores them. A provider whose meters filter events may also price by them.
func (r *Repairer) hasOnePrice(ctx context.Context, k lane.Key, at time.Time) (bool, error) {
	if _, filters := r.Config.Records.(lane.Matcher); filters {
		return false, nil
	}
	meterOf, err := r.Meters(ctx)
	if err != nil {
		return false, err
	}
	meter, _ := meterOf(k.Meter)
	return fetch.Value[bool](ctx, r.Keeper(), "read subscriptions", subscribedSQL, r.Config.Exporter, k.Customer, meter.ID, at)
}

func dimensionsOf(it *machine.Item) string {
	var p struct{ Dimensions json.RawMessage }
	json.Unmarshal(it.Payload, &p) //nolint:errcheck // the lane has read it
	return string(p.Dimensions)
}
