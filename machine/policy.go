package machine

import (
	"math/rand/v2"
	"time"

	"github.com/weir-relay/weir/internal/base/setting"
)

// Policy says how often and for how long an item is tried. In a relay.Config, set only the fields that you want to
// change. Validate and NewStore need all of them: start from DefaultPolicy.
type Policy struct {
	// How long a relay reserves an item (an event or message) while sending it. No other relay sends the item during
	// this lease. Choose at least twice the time of the slowest call.
	Lease time.Duration `yaml:"lease"`
	// Delay before an item is retried after its first failed attempt. It doubles with each further failure.
	BackoffBase time.Duration `yaml:"backoff_base"`
	// Longest delay between attempts, before up to a quarter is added at random (jitter).
	BackoffMax time.Duration `yaml:"backoff_max"`
	// Number of attempts after which weir gives up on an item. The item then becomes uncertain: it may or may not have
	// arrived, and you decide what to do. By default, a failure usually counts only if other items get through
	// meanwhile. If you set this explicitly, failures also count while the lane (the destination) has no other items to
	// send, unless the destination is known to be down.
	MaxAttempts int `yaml:"max_attempts"`
	// MaxAttemptsSet makes the relay treat MaxAttempts as set explicitly, even if it equals the default.
	MaxAttemptsSet bool
	// The deduplication window: for how long after an item's first attempt weir may send it again. A lane can have its
	// own. For a Stripe lane, horizon plus lease must stay below 24 hours. That is how long Stripe promises to remember
	// an event's identifier, so a later resend might be billed twice.
	Horizon time.Duration `yaml:"horizon"`
}

// DefaultPolicy returns the policy for Stripe, and for every provider that remembers identifiers for a day.
func DefaultPolicy() Policy {
	return Policy{
		Lease:       2 * time.Minute,
		BackoffBase: 5 * time.Second,
		BackoffMax:  15 * time.Minute,
		MaxAttempts: 20,
		Horizon:     23 * time.Hour,
	}
}

// Validate checks the fields, alone and in pairs.
func (p Policy) Validate() error {
	var wrong setting.Problems
	wrong.Positive("lease", p.Lease)
	wrong.Positive("backoff_base", p.BackoffBase)
	wrong.Positive("backoff_max", p.BackoffMax)
	wrong.Positive("horizon", p.Horizon)
	wrong.Check(p.MaxAttempts > 0, "max_attempts", "%d: must be at least 1", p.MaxAttempts)
	if len(wrong) == 0 {
		wrong.Check(p.BackoffMax >= p.BackoffBase, "backoff_max", "%v is below %s (%v): raise it", p.BackoffMax, setting.Path("backoff_base"), p.BackoffBase)
		wrong.Check(p.BackoffMax/4 < p.Horizon-p.BackoffMax, "backoff_max", "%v plus 25%% jitter must be less than %s "+
			"(%v): lower it",
			p.BackoffMax, setting.Path("horizon"), p.Horizon)
		wrong.Check(p.Lease < p.Horizon, "lease", "%v must be less than %s (%v): shorten it",
			p.Lease, setting.Path("horizon"), p.Horizon)
	}
	return wrong.Err()
}

// Backoff returns the delay after the given number of attempts: min(BackoffMax, BackoffBase·2^(attempts-1)), plus up to
// a quarter of jitter, so that items that failed together don't return together.
//
// Invariant: min(BackoffMax, BackoffBase·2^(attempts-1)) <= Backoff <= 1.25 · BackoffMax.
func (p Policy) Backoff(attempts int) time.Duration {
	delay := min(p.BackoffBase, p.BackoffMax)
	for i := 1; i < attempts && delay < p.BackoffMax; i++ {
		delay += min(delay, p.BackoffMax-delay)
	}
	return Jitter(delay)
}

// Jitter returns d plus up to a quarter of it. A negative d counts as zero.
func Jitter(d time.Duration) time.Duration {
	d = max(d, 0)
	return d + time.Duration(rand.Int64N(int64(d)/4+1))
}

// Cost says whether a failed attempt counts towards Policy.MaxAttempts, and whether it starts the horizon.
type Cost uint8

const (
	// Counted: the attempt counts towards Policy.MaxAttempts.
	Counted Cost = iota
	// Waived: the attempt doesn't count, since its failure says nothing about the item: the provider was down, or was
	// limiting the rate. The attempt still starts the horizon, since the item may have arrived.
	Waived
	// Unsent: the request provably never reached the provider, or the provider refused it without reading it. The claim
	// is undone: the attempt doesn't count, and doesn't start the horizon.
	Unsent
)
