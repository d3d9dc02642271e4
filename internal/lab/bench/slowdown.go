package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// Ingest is how fast producers insert raw usage in one way. A relay costs them twice: Postgres reads their WAL for its
// stream, as for any logical slot, and weir counts the rows.
type Ingest struct {
	Way      string `json:"way"`
	Alone    Pace   `json:"alone"`    // without a relay
	Counted  Pace   `json:"counted"`  // beside one without a stream
	Streamed Pace   `json:"streamed"` // beside one without meters
	Both     Pace   `json:"both"`     // beside one that counts and streams, as by default
	// Counting is the rate of Both over that of Streamed: the median of the rounds' ratios.
	Counting float64 `json:"counting_ratio"`
}

// Pace is rows a second.
type Pace struct {
	Rates []float64 `json:"rates"` // of all rounds
	Rate  float64   `json:"rate"`  // their median
	Ratio float64   `json:"ratio"` // to the median without a relay
}

// company is what runs beside the producers in a turn.
type company struct {
	name  string
	pace  func(*Ingest) *Pace
	while func(turn func() error) error
}

func (r *usageRig) companies(ctx context.Context) []company {
	// The probes cost something, so they run in each company.
	alone := func(turn func() error) error { return r.probing(ctx, "uncounted", turn) }
	counts := func(noSlot bool) func(func() error) error {
		settings := usageRelay
		settings.NoSlot = noSlot
		return func(turn func() error) error {
			return r.whileCounting(ctx, settings, func(*process.Relay) error { return r.probing(ctx, "ingest", turn) })
		}
	}
	streams := func(turn func() error) error {
		relay, err := r.Start(ctx, measure.RelaySettings{Lane: nullLane})
		if err != nil {
			return err
		}
		return errors.Join(alone(turn), relay.Stop())
	}
	return []company{
		{"alone", func(i *Ingest) *Pace { return &i.Alone }, alone},
		{"while a relay counts", func(i *Ingest) *Pace { return &i.Counted }, counts(true)},
		{"while a relay streams", func(i *Ingest) *Pace { return &i.Streamed }, streams},
		{"while a relay counts and streams", func(i *Ingest) *Pace { return &i.Both }, counts(false)},
	}
}

// ingestRounds measures all ways to insert usage in each company, in turns.
func (r *usageRig) ingestRounds(ctx context.Context, o UsageOptions) ([]Ingest, error) {
	found := make([]Ingest, len(ways))
	companies := r.companies(ctx)
	for round := range o.Rounds {
		for i := range companies {
			c := companies[(round+i)%len(companies)]
			r.Step(fmt.Sprintf("round %d: inserting usage, %s", round, c.name))
			if err := r.DropSlot(ctx); err != nil {
				return nil, err
			}
			if err := c.while(func() error { return r.ingestTurn(ctx, o.Slice, found, c) }); err != nil {
				return nil, err
			}
		}
	}
	// The last turn may have left rows that nobody has counted.
	if err := r.whileCounting(ctx, usageRelay, func(*process.Relay) error { return nil }); err != nil {
		return nil, err
	}
	for i := range found {
		found[i].Way = ways[i].name
		for _, c := range companies {
			p := c.pace(&found[i])
			p.Rate = median(p.Rates)
			p.Ratio = measure.Ratio(p.Rate, found[i].Alone.Rate)
		}
		found[i].Counting = median(ratios(found[i].Both.Rates, found[i].Streamed.Rates))
	}
	return found, nil
}

// ingestTurn measures each way for a slice. A cut counts the rows of the second before it, so each way runs for a second
// first: else it would pay for another way's rows, or for none.
func (r *usageRig) ingestTurn(ctx context.Context, slice time.Duration, found []Ingest, c company) error {
	if err := r.tidy(ctx); err != nil {
		return err
	}
	for i, w := range ways {
		if _, err := r.ingest(ctx, w, min(slice, time.Second), math.Inf(1)); err != nil {
			return err
		}
		rate, err := r.ingest(ctx, w, slice, math.Inf(1))
		if err != nil {
			return err
		}
		p := c.pace(&found[i])
		p.Rates = append(p.Rates, rate)
	}
	return nil
}

// tidy does now what autovacuum would do for the rows of earlier turns, in the middle of this one.
func (r *usageRig) tidy(ctx context.Context) error {
	return r.Exec(ctx, "vacuum the usage", `VACUUM weir.usage`)
}
