package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// MeasureUsage measures how a relay counts a backlog, how much it delays other usage, producers and items, and how much
// memory it needs.
func MeasureUsage(ctx context.Context, o UsageOptions) (_ *Usage, err error) {
	for _, part := range o.Parts {
		if !slices.Contains(UsageParts(), part) {
			return nil, fmt.Errorf("there is no part %q: choose from %s", part, strings.Join(UsageParts(), ", "))
		}
	}
	base, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	r := &usageRig{rig: base}
	defer func() { err = errors.Join(err, r.Close()) }()
	var before int64
	if err := r.Pool.QueryRow(ctx, `SELECT count(*) FROM weir.usage`).Scan(&before); err != nil {
		return nil, fmt.Errorf("count the usage: %w", err)
	}
	u := &Usage{Rounds: o.Rounds, Series: o.Series, Goal: usageGoal}
	for _, part := range UsageParts() {
		if len(o.Parts) > 0 && !slices.Contains(o.Parts, part) {
			continue
		}
		switch u.Parts = append(u.Parts, part); part {
		case "backlog":
			u.CatchUp, err = r.catchUpUsage(ctx, o.Rows)
		case "copy":
			u.Copy, err = r.behindCopy(ctx, o.Copy)
		case "ingest":
			if u.Ingest, err = r.ingestRounds(ctx, o); err == nil {
				u.Lag, err = r.lag(ctx, "ingest")
			}
		case "memory":
			u.Memory, err = r.billSeries(ctx, o.Series)
		case "delivery":
			u.Beside, err = r.beside(ctx, o)
		case "so_far":
			u.SoFar, err = r.soFar(ctx, o.Series, time.Duration(o.Rounds)*o.Slice)
		}
		if err != nil {
			return nil, err
		}
	}
	u.Inserted = before + r.inserted.Load()
	if u.Counted, u.Drifts, err = r.audit(ctx); err != nil {
		return nil, err
	}
	u.Met = u.met()
	return u, r.DropSlot(ctx)
}

// UsageOptions set how much raw usage there is.
type UsageOptions struct {
	measure.Options
	Rounds int           // each measures the ingest alone, and beside each kind of relay
	Slice  time.Duration // how long each way to insert is measured
	Rows   int           // of the backlog
	Series int           // that the relay has to bill at once while its memory is measured
	Copy   int           // rows of the large COPY
	Parts  []string      // which of UsageParts to measure; none: all
}

// UsageParts returns the names of the parts of MeasureUsage, in the order in which they run.
func UsageParts() []string {
	return []string{"backlog", "copy", "ingest", "memory", "delivery", "so_far"}
}

// Usage is how fast raw usage is inserted and counted.
type Usage struct {
	measure.Paced
	Parts   []string `json:"parts"` // that were measured; the fields of the others are empty
	Rounds  int      `json:"rounds"`
	Ingest  []Ingest `json:"ingest"`
	CatchUp CatchUp  `json:"catch_up"`
	Copy    Copy     `json:"copy"`
	Beside  []Beside `json:"delivery"`
	SoFar   []SoFar  `json:"so_far"`
	// Lag is from a row's commit to that of the cut that has counted it, during the ingest.
	Lag measure.Distribution `json:"commit_to_window"`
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
	Ingest   float64 `json:"ingest_ratio"` // for Ingest.Counting
	CatchUp  float64 `json:"catch_up_ratio"`
	Beside   float64 `json:"delivery_ratio"`
	Rate     float64 `json:"catch_up_rate"`
	LagP99   float64 `json:"commit_to_window_p99_ms"` // two cuts
	Copy     float64 `json:"behind_copy_max_ms"`
	Memory   int64   `json:"memory_bytes"`
	SoFarP99 float64 `json:"so_far_p99_ms"`
}

var usageGoal = UsageGoal{Ingest: 0.9, CatchUp: 0.5, Beside: 2, Rate: 500_000, LagP99: 2000, Copy: 2000, Memory: measure.MemoryGoal, SoFarP99: 5}

// Err returns an error if usage was lost or counted twice.
func (u *Usage) Err() error {
	if u.Inserted == u.Counted && len(u.Drifts) == 0 {
		return nil
	}
	return fmt.Errorf("%d rows of usage were inserted and %d counted; meters that drift: %v", u.Inserted, u.Counted, u.Drifts)
}

func (u *Usage) met() bool {
	for _, i := range u.Ingest {
		if i.Counting < u.Goal.Ingest {
			return false
		}
	}
	for _, b := range u.Beside {
		if b.Ratio > u.Goal.Beside {
			return false
		}
	}
	if len(u.SoFar) > 0 && u.SoFar[0].Call.P99 > u.Goal.SoFarP99 {
		return false
	}
	if u.has("backlog") && (u.CatchUp.Ratio < u.Goal.CatchUp || u.CatchUp.Weir < u.Goal.Rate) {
		return false
	}
	return u.Lag.P99 <= u.Goal.LagP99 && u.Copy.Others.Max <= u.Goal.Copy && u.Memory <= u.Goal.Memory && u.Err() == nil
}

func (u *Usage) has(part string) bool { return slices.Contains(u.Parts, part) }
