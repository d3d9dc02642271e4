package retention

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/purge"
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

// Keeping is how a lane keeps its items.
type Keeping struct {
	Keep      time.Duration
	ByDefault bool // it removes them after that, and nobody has chosen the time
	Packed    bool // as in a lane that bills
	Messages  bool // it carries no usage
}

// TooMuch reports whether the lane's default keep would fill a disk, and with how many bytes. What the lane got in
// less than a day counts as a whole day's, so that a burst isn't taken for a rate.
func (k Keeping) TooMuch(in Inflow) (bytes float64, tooMuch bool) {
	if !k.ByDefault || in.Items < busyItems {
		return 0, false
	}
	bytes = float64(in.Items) * k.Sizes(in.PayloadBytes).Kept(k.Keep)
	return bytes, bytes >= SurprisingSize
}

// Inspector looks for lanes that keep too much.
type Inspector struct {
	DB      fetch.DB
	Rules   []purge.Retention
	Keeping func(lane string) Keeping
}

// Sources returns its check.
func (in Inspector) Sources() []problem.Source {
	return []problem.Source{{Of: "The growth of lanes", Find: in.checkGrowth}}
}

func (in Inspector) checkGrowth(ctx context.Context, cases *problem.Found) error {
	if !slices.ContainsFunc(in.Rules, func(r purge.Retention) bool { return in.Keeping(r.Lane).ByDefault }) {
		return nil
	}
	if busy, err := fetch.Value[bool](ctx, in.DB, "estimate how fast new items arrive", busySQL, busyItems); err != nil || !busy {
		return err
	}
	inflows, err := ReadInflows(ctx, in.DB, in.Rules)
	for _, flow := range inflows {
		lane := in.Keeping(flow.Lane)
		bytes, tooMuch := lane.TooMuch(flow)
		if !tooMuch {
			continue
		}
		at := "lanes." + flow.Lane
		fix := "record raw usage with a long interval (the setting every), which makes fewer items, or set " + at + ".keep to a shorter time"
		if lane.Messages {
			fix = "set " + at + ".remove to accepted, and " + at + ".keep to a time such as 3d"
		}
		cases.Add(TooLarge, fix+". Setting keep to any value ends this warning: see docs/operate/sizing.md",
			"lane %s got about %s in the last %s. At that rate, keeping them for %s (the default of keep) takes about "+
				"%s of disk", flow.Lane,
			units.Plural(flow.Items, "item"), units.Age(flow.Within), units.Age(lane.Keep),
			units.Bytes(int64(bytes))).Lane = flow.Lane
	}
	return err
}
