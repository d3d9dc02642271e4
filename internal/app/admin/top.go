package admin

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/relay"
)

// Top is what weir top shows.
type Top struct {
	*Overview
	Latency map[string]Latency `json:"latency"` // by lane
	// UsageRows is how many rows of usage were counted in a second, in this minute and the one before.
	UsageRows float64 `json:"-"`
}

// Latency estimates the milliseconds from being due to the first send, in this minute and the one before.
type Latency struct {
	P50 *float64 `json:"p50_ms"`
	P99 *float64 `json:"p99_ms"`
}

// Top returns the overview, and the latency of the lanes that have sent new items.
// again says that the caller reads it every few seconds.
func (db *Database) Top(ctx context.Context, again bool) (*Top, error) {
	when := inspectIfQuick
	if again {
		when = inspectNever
	}
	o, err := db.overview(ctx, when)
	if err != nil {
		return nil, err
	}
	since := o.Now.Truncate(time.Minute).Add(-time.Minute)
	rollups, err := monitor.ReadRollups(ctx, db, time.Minute, since)
	if err != nil {
		return nil, err
	}
	t := &Top{Overview: o, Latency: map[string]Latency{}}
	sums := map[string]relay.Histogram{}
	for _, r := range rollups {
		t.UsageRows += float64(r.UsageRows) / o.Age(since).Seconds()
		h := sums[r.Lane].Plus(r.Latency, 1)
		if sums[r.Lane] = h; h.Count() > 0 {
			t.Latency[r.Lane] = Latency{new(h.Quantile(.5).Seconds() * 1000), new(h.Quantile(.99).Seconds() * 1000)}
		}
	}
	return t, nil
}
