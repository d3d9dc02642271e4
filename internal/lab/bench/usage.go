package bench

import (
	"context"
	"errors"
	"fmt"
	"time"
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
	Rounds int           // each measures the ingest alone, and beside each kind of relay
	Slice  time.Duration // how long each way to insert is measured
	Rows   int           // of the backlog
	Series int           // that the relay has to bill at once while its memory is measured
}

// Usage is how fast raw usage is inserted and counted.
type Usage struct {
	Rounds  int      `json:"rounds"`
	Ingest  []Ingest `json:"ingest"`
	CatchUp CatchUp  `json:"catch_up"`
	Beside  []Beside `json:"delivery"`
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
		if min(i.Counted.Ratio, i.Both.Ratio) < u.Goal.Ingest {
			return false
		}
	}
	for _, b := range u.Beside {
		if b.Ratio > u.Goal.Beside {
			return false
		}
	}
	return u.CatchUp.Ratio >= u.Goal.CatchUp && u.CatchUp.Weir >= u.Goal.Rate && u.Lag.P99 <= u.Goal.LagP99 &&
		u.Memory <= u.Goal.Memory && u.Err() == nil
}
