package main

import (
	"context"
	"time"
)

// The search for the highest rate.
const (
	p99Limit   = 100 * time.Millisecond
	firstRate  = 1000
	lowestRate = 125
	resolution = 1.15 // it ends when a rate that failed is at most so many times one that passed
)

func (t *turn) measureHighest(ctx context.Context) error {
	rate, above, err := highestRate(func(rate int) (flow, error) {
		f, err := t.flowFor(ctx, rate, t.step)
		if err == nil {
			t.progress.Printf("%v: tried %d commits/s: reached %.0f, p99 %v",
				t.arm, rate, f.reached, f.percentile(99).Round(time.Millisecond))
		}
		return f, err
	})
	if err != nil {
		return err
	}
	t.record("highest commits/s with p99 under 100 ms", float64(rate))
	if above.percentile(99) < p99Limit {
		t.note("the producers limit the highest rate: they reached %.0f of %d commits/s, with p99 still under 100 ms",
			above.reached, above.wanted)
	}
	return t.vacuum(ctx)
}

// highestRate doubles the rate until one fails, and then bisects. It returns the highest rate that passed, or 0, and
// the flow of the lowest that failed.
func highestRate(try func(rate int) (flow, error)) (passed int, failed flow, _ error) {
	rate := firstRate
	for {
		f, err := try(rate)
		if err != nil {
			return 0, flow{}, err
		}
		if f.keptPace() && f.percentile(99) < p99Limit {
			passed = rate
		} else {
			failed = f
		}
		switch {
		case failed.wanted == 0:
			rate *= 2
		case failed.wanted <= lowestRate, float64(failed.wanted) <= resolution*float64(passed):
			return passed, failed, nil
		default:
			rate = (passed + failed.wanted) / 2
		}
	}
}
