package bench

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// MeasureLatency measures the time from the commit to the request, in turns with weir and with a minimal loop (the
// floor), and then on a busy server.
func MeasureLatency(ctx context.Context, o LatencyOptions) (_ *Latency, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	m := &latencies{rig: r, options: o, provider: measure.Serve(0)}
	m.floor.spent.Rig = r.Rig
	m.weir.spent.Rig = r.Rig
	r.DeferFunc(m.provider.Close)
	for round := range o.Rounds {
		turns := []func(context.Context, string) error{m.floorTurn, m.weirTurn}
		first := round % 2 // they alternate, so that a drift of the machine affects both
		for i := range turns {
			name := fmt.Sprintf("%d.%d", round, i)
			if err := turns[(first+i)%2](ctx, name); err != nil {
				return nil, err
			}
		}
	}
	l := m.report()
	if o.Busy > 0 {
		if l.Busy, err = m.busy(ctx); err != nil {
			return nil, err
		}
	}
	if o.Backlog > 0 {
		if l.Started, err = m.started(ctx); err != nil {
			return nil, err
		}
	}
	return l, r.DropSlot(ctx)
}
