package bench

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// Burst is how fast the items of one commit leave, each of another customer. A burst lasts from its commit until the
// last call has had its time at the provider. Ratios are the medians of the rounds, and 1 is what the limits allow.
type Burst struct {
	Items       int     `json:"items"`
	Latency     float64 `json:"call_ms"`
	Concurrency int     `json:"concurrency"`
	Rate        float64 `json:"rate_limit"` // 0 is none
	// Allowed is the duration if each call began as soon as it had a slot and a token.
	Allowed float64 `json:"allowed_ms"`
	Started float64 `json:"ratio_after_start"` // the first items of a relay
	Idle    float64 `json:"ratio_after_idle"`  // the next ones, after burstPause
	Bare    float64 `json:"ratio_bare"`        // a new HTTP client under the same limits, without a database
}

const (
	burstLatency = 50 * time.Millisecond
	burstPause   = 2 * time.Second
)

// laneLimits are a lane's settings concurrency and rate. A rate of 0 is no limit.
type laneLimits struct {
	Concurrency int
	Rate        float64
}

// bucket returns a full token bucket like the lane's, which holds the calls of a twentieth of a second.
func (l laneLimits) bucket() *rate.Limiter {
	if l.Rate == 0 {
		return rate.NewLimiter(rate.Inf, 1)
	}
	return rate.NewLimiter(rate.Limit(l.Rate), max(1, int(l.Rate/20)))
}

// burstLimits are those of a Stripe lane in live mode, and the same without a rate limit.
var burstLimits = []laneLimits{{Concurrency: 64, Rate: 950}, {Concurrency: 64}}

// allowed returns the least time that n calls take under these limits.
func allowed(limits laneLimits, n int, latency time.Duration) time.Duration {
	bucket, began := limits.bucket(), time.Now()
	starts, at := make([]time.Time, n), began
	for i := range starts {
		if i >= limits.Concurrency {
			if free := starts[i-limits.Concurrency].Add(latency); free.After(at) {
				at = free
			}
		}
		at = at.Add(bucket.ReserveN(at, 1).DelayFrom(at))
		starts[i] = at
	}
	return at.Sub(began) + latency
}

func (m *heating) bursts(ctx context.Context) (all []Burst, err error) {
	n := m.options.Burst
	if n == 0 {
		return nil, nil
	}
	for i, limits := range burstLimits {
		least := measure.Milliseconds(allowed(limits, n, burstLatency))
		var started, idle, bare []float64
		for round := range m.options.Rounds {
			name := fmt.Sprintf("burst_%d_%d", i, round)
			m.Step(fmt.Sprintf("turn %d: a burst of %d, rate limit %.0f", round, n, limits.Rate))
			took, err := m.burst(ctx, name, limits)
			if err != nil {
				return nil, err
			}
			alone, err := bareBurst(ctx, limits, n)
			if err != nil {
				return nil, err
			}
			started, idle, bare = append(started, measure.Ratio(least, measure.Milliseconds(took[0]))), append(idle, measure.Ratio(least, measure.Milliseconds(took[1]))), append(bare, measure.Ratio(least, measure.Milliseconds(alone)))
		}
		all = append(all, Burst{n, measure.Milliseconds(burstLatency), limits.Concurrency, limits.Rate, least, median(started), median(idle), median(bare)})
	}
	return all, nil
}

// burst returns how long a new relay takes for its first burst, and for its second.
func (m *heating) burst(ctx context.Context, lane string, limits laneLimits) (took [2]time.Duration, err error) {
	p := measure.Serve(burstLatency)
	defer p.Close()
	settings := measure.StripeLane(p.Address, limits.Concurrency)
	if limits.Rate > 0 {
		settings = strings.Replace(settings, "rate: -1", fmt.Sprint("rate: ", limits.Rate), 1)
	}
	relay, err := m.Start(ctx, measure.RelaySettings{Name: lane, Lane: settings})
	if err != nil {
		return took, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	for i, pause := range []time.Duration{0, burstPause} {
		name := fmt.Sprint(lane, ".", i)
		if err := wait.For(ctx, pause); err != nil {
			return took, err
		}
		if err := m.Enqueue(ctx, lane, name, m.options.Burst); err != nil {
			return took, err
		}
		// Only the sandbox is asked meanwhile: a query would compete with the claims.
		if err := poll(ctx, func() bool { return p.Totals().Billed >= (i+1)*m.options.Burst }); err != nil {
			return took, err
		}
		arrivals, err := m.Arrivals(ctx, p, name)
		if err != nil {
			return took, err
		}
		for _, a := range arrivals {
			took[i] = max(took[i], a.Arrived+burstLatency)
		}
	}
	return took, nil
}

// poll waits until done, at most for a minute.
func poll(ctx context.Context, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		if err := wait.For(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("wait for the relay's calls: %w", err)
		}
		if done() {
			return nil
		}
	}
}

// bareBurst returns how long n calls take with a goroutine for each slot.
func bareBurst(ctx context.Context, limits laneLimits, n int) (took time.Duration, err error) {
	p := measure.Serve(burstLatency)
	defer p.Close()
	client := newBareClient(p, &http.Transport{MaxIdleConnsPerHost: limits.Concurrency})
	defer client.CloseIdleConnections()
	var next atomic.Int64
	var slots errgroup.Group
	bucket, began := limits.bucket(), time.Now()
	for range limits.Concurrency {
		slots.Go(func() error {
			for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
				time.Sleep(bucket.Reserve().Delay())
				if err := client.post(ctx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err = slots.Wait()
	for entry := range p.Entries() {
		took = max(took, entry.FirstReceived.Sub(began)+burstLatency)
	}
	return took, err
}
