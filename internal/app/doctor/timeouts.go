package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
)

// fewTimeouts is how many items may time out in an hour without advice.
const fewTimeouts = 2

// timeouts advises a longer timeout for a webhook that is too slow for pacing to avoid repeats.
func (d *Doctor) timeouts(ctx context.Context, lane string, limits exporter.Limits) {
	if d.db == nil || !d.migrated || limits.Initial == 0 {
		return
	}
	check := "lane " + lane
	items, seconds, err := monitor.ReadTimeouts(ctx, d.db, lane)
	if d.failed(check, err) || items <= fewTimeouts {
		return
	}
	longer := 4 * limits.Timeout
	fix := fmt.Sprintf("set the lane's timeout to %s, and its concurrency to the number of the receiver's workers divided by "+
		"the number of relays", units.Duration(longer))
	if d.Config.Policy.Lease < 2*longer {
		fix += ". That timeout needs a policy.lease of " + units.Duration(2*longer)
	}
	switch {
	case seconds == nil:
		d.add(check, Warn, "if the receiver is only slow, "+fix,
			"%d items have timed out in the last hour, and none of them has been accepted since then", items)
	case *seconds > limits.Timeout.Seconds()/3:
		d.add(check, Warn, fix, "%d items have timed out in the last hour, and were sent again: "+
			"the receiver needs about %s for a call, over a third of the timeout of %s",
			items, units.Duration(time.Duration(*seconds*float64(time.Second)).Round(100*time.Millisecond)),
			units.Duration(limits.Timeout))
	}
}
