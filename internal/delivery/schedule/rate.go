package schedule

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Rate limits how many calls begin in a second. Flows that share one also see each other's calls. The zero value is no
// limit. It is safe for concurrent use.
type Rate struct {
	tokens *rate.Limiter
	calls  atomic.Int64 // in flight, of all its flows
}

// NewRate returns a limit of so many calls a second, or nil for 0, which is no limit.
func NewRate(calls float64) *Rate {
	if calls <= 0 {
		return nil
	}
	return &Rate{tokens: rate.NewLimiter(rate.Limit(calls), burst(calls))}
}

// burst lets the calls of a twentieth of a second begin at once: enough for a batch, and too few for the provider to mind.
func burst(calls float64) int { return max(1, int(calls/20)) }

// Set changes the limit to so many calls a second, which must be above 0.
func (r *Rate) Set(calls float64) {
	r.tokens.SetLimit(rate.Limit(calls))
	r.tokens.SetBurst(burst(calls))
}

// Take takes a token, and returns when its call may begin.
func (r *Rate) Take(now time.Time) time.Time {
	if r.tokens == nil {
		return now
	}
	return now.Add(r.tokens.ReserveN(now, 1).DelayFrom(now))
}
