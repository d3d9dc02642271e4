package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

func TestPartialPolicyGetsDefaults(t *testing.T) {
	type policy = machine.Policy
	for given, change := range map[policy]func(*policy){
		{}:                        func(*policy) {},
		{MaxAttempts: 3}:          func(p *policy) { p.MaxAttempts = 3 },
		{Lease: time.Minute}:      func(p *policy) { p.Lease = time.Minute },
		{BackoffMax: time.Second}: func(p *policy) { p.BackoffBase = time.Second; p.BackoffMax = time.Second },
		{BackoffBase: time.Hour}:  func(p *policy) { p.BackoffBase = time.Hour; p.BackoffMax = time.Hour },
		{Horizon: time.Hour / 6}:  func(p *policy) { p.Horizon = time.Hour / 6; p.BackoffMax = time.Hour / 12 },
	} {
		want := machine.DefaultPolicy()
		change(&want)
		if got := completePolicy(given); got != want || got.Validate() != nil {
			t.Errorf("%+v: want %+v, got %+v, %v", given, want, got, got.Validate())
		}
	}
	whole := policy{Lease: 1, BackoffBase: 2, BackoffMax: 70, MaxAttempts: 4, Horizon: 100}
	if got := completePolicy(whole); got != whole {
		t.Errorf("a whole policy has become %+v", got)
	}
}
