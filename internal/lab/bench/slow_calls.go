package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// SlowCalls is how much of its rate limit a lane uses for a backlog, if calls are slow and nobody has set concurrency.
type SlowCalls struct {
	Latency float64 `json:"call_ms"`
	Limit   float64 `json:"rate_limit"`
	Rate    float64 `json:"calls_per_second"` // from the first call to the last
	Ratio   float64 `json:"ratio"`
}

const (
	slowLimit = 950 // that of a live key
	slowGoal  = 0.85
)

func (r *rig) slowCalls(ctx context.Context, items int) (all []SlowCalls, err error) {
	if items == 0 {
		return nil, nil
	}
	for _, latency := range []time.Duration{200 * time.Millisecond, 300 * time.Millisecond} {
		r.Step(fmt.Sprintf("a backlog of %d calls of %v", items, latency))
		took, err := r.slowBacklog(ctx, items, latency)
		if err != nil {
			return nil, err
		}
		rate := float64(items) / took.Seconds()
		all = append(all, SlowCalls{Latency: measure.Milliseconds(latency), Limit: slowLimit, Rate: rate, Ratio: rate / slowLimit})
	}
	return all, nil
}

// slowBacklog returns the time from the first request that is billed to the last.
func (r *rig) slowBacklog(ctx context.Context, items int, latency time.Duration) (took time.Duration, err error) {
	p := measure.Serve(latency)
	defer p.Close()
	lane := fmt.Sprint("slow_", latency.Milliseconds())
	if err := r.Enqueue(ctx, lane, lane, items); err != nil {
		return 0, err
	}
	settings := fmt.Sprintf("type: stripe\nstripe: {key: %s, url: 'http://%s', rate: %d}", measure.SecretKey, p.Address, slowLimit)
	relay, err := r.Launch(ctx, measure.RelaySettings{Name: lane, Lane: settings})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	var first time.Time
	err = wait.Until(ctx, 10*time.Millisecond, func() (bool, error) {
		billed := p.Totals().Billed
		if billed == 0 {
			first = time.Now()
		}
		return billed >= items, relay.Ended()
	})
	return time.Since(first), err
}
