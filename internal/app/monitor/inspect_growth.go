package monitor

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/purpose"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/purge"
	"github.com/weir-relay/weir/internal/engine/retention"
)

// SurprisingSize, in bytes, is worth a warning if it only follows from the default keep.
const SurprisingSize = 100e9

// busyItems is the fewest items in a day that are worth an estimate.
const busyItems = 100_000

// busySQL reports whether all lanes together got over $1 items in the last day. It reads a few pages.
const busySQL = `
SELECT EXISTS (SELECT FROM (SELECT inserted_at FROM weir.outbox
                             WHERE id <= (SELECT max(id) FROM weir.outbox) - $1
                             ORDER BY id DESC
                             LIMIT 1) o
                WHERE inserted_at > now() - interval '1 day')`

// keepsByDefault reports whether nobody has chosen how long a lane keeps its items.
func keepsByDefault(c *config.Config, lane string) bool {
	return c.Lanes[lane] != nil && c.Lanes[lane].Remove != "never" && c.Origin("lanes."+lane+".keep").Kind == ""
}

// KeepsTooMuch reports whether a lane's default keep would fill a disk, and with how many bytes. What the lane got in
// less than a day counts as a whole day's, so that a burst isn't taken for a rate.
func KeepsTooMuch(c *config.Config, in Inflow) (bytes float64, tooMuch bool) {
	if !keepsByDefault(c, in.Lane) || in.Items < busyItems {
		return 0, false
	}
	bytes = float64(in.Items) * SizesOf(c, in.Lane, in.PayloadBytes).Kept(c.Lanes[in.Lane].Keep)
	return bytes, bytes >= SurprisingSize
}

func checkGrowth(ctx context.Context, in *Inspection) error {
	c := in.Settings
	rules := c.Removals()
	if !slices.ContainsFunc(rules, func(r purge.Retention) bool { return keepsByDefault(c, r.Lane) }) {
		return nil
	}
	if busy, err := fetch.Value[bool](ctx, in.DB, "estimate the rate of new items", busySQL, busyItems); err != nil || !busy {
		return err
	}
	inflows, err := ReadInflows(ctx, in.DB, rules)
	purposes := purpose.Configured(c)
	for _, flow := range inflows {
		bytes, tooMuch := KeepsTooMuch(c, flow)
		if !tooMuch {
			continue
		}
		at := "lanes." + flow.Lane
		fix := "record raw usage with a long every, which makes few items, or set " + at + ".keep to a shorter time"
		if purposes[flow.Lane].OnlyMessages() {
			fix = "set " + at + ".remove to accepted, and its keep to a time such as 3d"
		}
		in.Add(retention.TooLarge, fix+". Any keep that you set ends this warning: see docs/guide/2-ways-in.md#sizing",
			"lane %s got about %s in the last %s. With as many each day, its default keep of %s takes about %s", flow.Lane,
			units.Plural(flow.Items, "item"), units.Age(flow.Within), units.Age(c.Lanes[flow.Lane].Keep),
			units.Bytes(int64(bytes))).Lane = flow.Lane
	}
	return err
}
