package bench

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/lab/process"
)

// Beside is how long items take from their commit to the provider, without raw usage and while the relay counts it.
type Beside struct {
	Alone   Distribution `json:"alone"`
	Counted Distribution `json:"counted"`
	Ratio   float64      `json:"ratio"`      // of the medians
	Rate    float64      `json:"usage_rate"` // rows a second that producers have reached
}

// The load of that measurement, a second.
const (
	besideItems = 500
	besideRows  = 100_000
)

// beside delivers items, in turns without usage and with it.
func (r *usageRig) beside(ctx context.Context, o UsageOptions) (b Beside, err error) {
	m := &latencies{rig: r.rig, options: LatencyOptions{Rate: besideItems, Slice: o.Slice}}
	if m.provider, err = serve(0); err != nil {
		return b, err
	}
	defer m.provider.close()
	alone, counted := newTurns(r.server), newTurns(r.server)
	var rates []float64
	ingest := func(ctx context.Context) error {
		rate, err := r.ingest(ctx, ways[0], o.Slice, besideRows)
		rates = append(rates, rate)
		return err
	}
	err = r.whileCounting(ctx, relay{lane: stripeLane(m.provider.address, 64), usage: usageRelay.usage}, func(relay *process.Relay) error {
		turn := func(name string, meanwhile func(context.Context) error, to *turns) error {
			r.step("delivering items: " + name)
			if err := m.load(ctx, weirLane, name, m.items(), meanwhile); err != nil {
				return err
			}
			return errors.Join(m.settled(ctx, relay), r.counted(ctx, relay), m.collect(ctx, name, to))
		}
		err := turn("warm-up", nil, new(newTurns(r.server)))
		for round := 0; round < o.Rounds && err == nil; round++ {
			err = errors.Join(turn(fmt.Sprint("alone-", round), nil, &alone), turn(fmt.Sprint("beside-usage-", round), ingest, &counted))
		}
		return err
	})
	if err != nil {
		return b, err
	}
	b = Beside{Alone: alone.arrived.summary(), Counted: counted.arrived.summary(), Rate: median(rates)}
	b.Ratio = ratio(b.Counted.P50, b.Alone.P50)
	return b, nil
}
