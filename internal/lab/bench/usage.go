package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/weir-relay/weir/internal/lab/process"
)

// MeasureUsage measures how a relay counts a backlog, how much it slows down producers, and how much memory it needs.
func MeasureUsage(ctx context.Context, o UsageOptions) (_ *Usage, err error) {
	base, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	r := &usageRig{rig: base}
	defer func() { err = errors.Join(err, r.close()) }()
	var before int64
	if err := r.pool.QueryRow(ctx, `SELECT count(*) FROM weir.usage`).Scan(&before); err != nil {
		return nil, fmt.Errorf("count the usage: %w", err)
	}
	u := &Usage{Rounds: o.Rounds, Series: o.Series, Goal: usageGoal}
	if u.CatchUp, err = r.catchUpUsage(ctx, o.Rows); err != nil {
		return nil, err
	}
	if u.Ingest, err = r.ingestRounds(ctx, o); err != nil {
		return nil, err
	}
	if u.Memory, err = r.billSeries(ctx, o.Series); err != nil {
		return nil, err
	}
	if u.Beside, err = r.beside(ctx, o); err != nil {
		return nil, err
	}
	if u.Lag, err = r.lag(ctx); err != nil {
		return nil, err
	}
	u.Inserted = before + r.inserted.Load()
	if u.Counted, u.Drifts, err = r.audit(ctx); err != nil {
		return nil, err
	}
	u.Met = u.met()
	return u, r.dropSlot(ctx)
}

// UsageOptions set how much raw usage there is.
type UsageOptions struct {
	Options
	Rounds int           // each measures the ingest alone, and while a relay counts
	Slice  time.Duration // how long each way to insert is measured
	Rows   int           // of the backlog
	Series int           // that the relay has to bill at once while its memory is measured
	NoSlot bool          // producers are measured beside a relay that only counts, and doesn't read the log
}

// Usage is how fast raw usage is inserted and counted.
type Usage struct {
	Rounds  int      `json:"rounds"`
	Ingest  []Ingest `json:"ingest"`
	CatchUp CatchUp  `json:"catch_up"`
	Beside  Beside   `json:"delivery"`
	// Lag is from a row's commit to that of the cut that has counted it, during the ingest.
	Lag Distribution `json:"commit_to_window"`
	// Memory is the most that a relay needs to count and bill so many series at once, in bytes.
	Series int   `json:"series"`
	Memory int64 `json:"memory_max_bytes"`
	// Inserted is how many rows there are, Counted how many the windows contain.
	Inserted int64     `json:"inserted"`
	Counted  int64     `json:"counted"`
	Drifts   []string  `json:"drifts"` // the meters whose windows differ from their rows
	Goal     UsageGoal `json:"goal"`
	Met      bool      `json:"met"`
}

// UsageGoal holds weir's goals.
type UsageGoal struct {
	Ingest  float64 `json:"ingest_ratio"`
	CatchUp float64 `json:"catch_up_ratio"`
	Beside  float64 `json:"delivery_ratio"`
	Rate    float64 `json:"catch_up_rate"`
	LagP99  float64 `json:"commit_to_window_p99_ms"` // two cuts
	Memory  int64   `json:"memory_bytes"`
}

var usageGoal = UsageGoal{Ingest: 0.85, CatchUp: 0.5, Beside: 2, Rate: 500_000, LagP99: 2000, Memory: memoryGoal}

// Err returns an error if usage was lost or counted twice.
func (u *Usage) Err() error {
	if u.Inserted == u.Counted && len(u.Drifts) == 0 {
		return nil
	}
	return fmt.Errorf("%d rows of usage were inserted and %d counted; meters that drift: %v", u.Inserted, u.Counted, u.Drifts)
}

func (u *Usage) met() bool {
	for _, i := range u.Ingest {
		if i.Ratio < u.Goal.Ingest {
			return false
		}
	}
	return u.CatchUp.Ratio >= u.Goal.CatchUp && u.CatchUp.Weir >= u.Goal.Rate && u.Lag.P99 <= u.Goal.LagP99 &&
		u.Beside.Ratio <= u.Goal.Beside && u.Memory <= u.Goal.Memory && u.Err() == nil
}

// ingestRounds measures all ways to insert usage, alone and with a relay in turns.
func (r *usageRig) ingestRounds(ctx context.Context, o UsageOptions) ([]Ingest, error) {
	found := make([]Ingest, len(ways))
	turn := func(rates func(*Ingest) *[]float64) error {
		for i, w := range ways {
			rate, err := r.ingest(ctx, w, o.Slice, math.Inf(1))
			if err != nil {
				return err
			}
			to := rates(&found[i])
			*to = append(*to, rate)
		}
		return nil
	}
	alone := func() error { return turn(func(i *Ingest) *[]float64 { return &i.AloneRates }) }
	counted := func() error {
		settings := usageRelay
		settings.noSlot = o.NoSlot
		return r.whileCounting(ctx, settings, func(*process.Relay) error {
			return r.probing(ctx, func() error { return turn(func(i *Ingest) *[]float64 { return &i.CountedRates }) })
		})
	}
	for round := range o.Rounds {
		turns := []func() error{alone, counted}
		for i := range turns {
			r.step(fmt.Sprintf("round %d: inserting usage, %s", round, []string{"alone", "while a relay counts"}[(round+i)%2]))
			if err := turns[(round+i)%2](); err != nil {
				return nil, err
			}
		}
	}
	for i := range found {
		f := &found[i]
		f.Way, f.Alone, f.Counted = ways[i].name, median(f.AloneRates), median(f.CountedRates)
		f.Ratio = ratio(f.Counted, f.Alone)
	}
	return found, nil
}
