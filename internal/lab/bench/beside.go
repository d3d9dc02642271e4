package bench

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// Beside is how long items take from their commit to the provider while producers insert raw usage at one rate.
type Beside struct {
	Offered float64              `json:"offered_rate"` // rows a second
	Rate    float64              `json:"usage_rate"`   // what producers have reached of it
	Alone   measure.Distribution `json:"alone"`        // without usage
	// Ignored is with the same rows in a table that has no log, and that nobody counts: what the producers alone cost.
	Ignored measure.Distribution `json:"ignored"`
	Counted measure.Distribution `json:"counted"`
	Ratio   float64              `json:"ratio"` // of the medians of Counted and Alone
}

// The load of that measurement, a second.
const (
	besideItems = 500
	besideRows  = 50_000.0
)

// beside delivers items while producers insert usage.
func (r *usageRig) beside(ctx context.Context, o UsageOptions) (all []Beside, err error) {
	m := &latencies{rig: r.rig, options: LatencyOptions{Rate: besideItems, Slice: o.Slice, Rounds: o.Rounds}, provider: measure.Serve(0)}
	defer m.provider.Close()
	if err := r.Exec(ctx, "create a table", `CREATE UNLOGGED TABLE IF NOT EXISTS weir.bench_ignored (LIKE weir.usage INCLUDING ALL)`); err != nil {
		return nil, err
	}
	defer r.drop(ctx, `DROP TABLE weir.bench_ignored`, &err)
	err = r.whileCounting(ctx, measure.RelaySettings{Lane: measure.StripeLane(m.provider.Address, 64), Usage: usageRelay.Usage}, func(relay *process.Relay) error {
		if err := errors.Join(r.tidy(ctx), r.Vacuum(ctx), m.load(ctx, measure.WeirLane, "warm-up", besideItems, m.items())); err != nil {
			return err
		}
		b, err := r.besideRate(ctx, m, relay, besideRows)
		all = []Beside{b}
		return err
	})
	return all, err
}

// besideRate delivers items in turns: without usage, beside rows that weir ignores, and beside those that it counts.
func (r *usageRig) besideRate(ctx context.Context, m *latencies, relay *process.Relay, offered float64) (Beside, error) {
	var rates []float64
	var alone, ignored, counted turns
	kinds := []struct {
		name      string
		found     *turns
		meanwhile func(context.Context) error
	}{
		{"alone", &alone, func(context.Context) error { return nil }},
		{"ignored", &ignored, func(ctx context.Context) error {
			apart := usageRig{rig: r.rig} // these rows belong in no window
			_, err := apart.ingest(ctx, hundreds("weir.bench_ignored"), m.options.Slice, offered)
			return err
		}},
		{"counted", &counted, func(ctx context.Context) error {
			rate, err := r.ingest(ctx, ways[0], m.options.Slice, offered)
			rates = append(rates, rate)
			return err
		}},
	}
	r.Step(fmt.Sprintf("delivering items beside %.0f rows a second", offered))
	for turn := range m.options.Rounds * len(kinds) {
		k := &kinds[turn%len(kinds)]
		name := fmt.Sprintf("%s-%.0f-%d", k.name, offered, turn)
		group, both := errgroup.WithContext(ctx)
		group.Go(func() error { return k.meanwhile(both) })
		group.Go(func() error { return m.load(both, measure.WeirLane, name, besideItems, m.items()) })
		if err := group.Wait(); err != nil {
			return Beside{}, err
		}
		if err := errors.Join(m.settled(ctx, relay), r.counted(ctx, relay), m.collect(ctx, name, k.found)); err != nil {
			return Beside{}, err
		}
	}
	b := Beside{Offered: offered, Rate: median(rates),
		Alone: alone.arrived.Summary(), Ignored: ignored.arrived.Summary(), Counted: counted.arrived.Summary()}
	b.Ratio = measure.Ratio(b.Counted.P50, b.Alone.P50)
	return b, nil
}
