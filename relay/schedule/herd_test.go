package schedule

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// lesson "thundering herd": relays that get the same pause at the same moment don't return at the same moment, and
// none returns too early.
func TestBreakersLetGoApart(t *testing.T) {
	for name, tt := range map[string]struct {
		outcome exporter.Outcome
		times   int
		least   time.Duration
	}{
		"rate limit":   {exporter.Outcome{Health: exporter.RateLimited, After: time.Second}, 1, time.Second},
		"outage":       {exporter.Outcome{Health: exporter.Unreachable}, failureThreshold, ProbeEvery},
		"refused keys": {exporter.Outcome{Health: exporter.Unauthorized}, 1, ProbeEvery},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const relays = 400
				var quarters [4]int
				for range relays {
					g := &breaker{}
					for key := range tt.times {
						o := tt.outcome
						g.record(fmt.Sprint(key), &o, nil, false, time.Now())
					}
					more := time.Until(g.allow(1, time.Now()).Again) - tt.least
					if more < 0 || more > tt.least/4 {
						t.Fatalf("opens %v after it was told to, want up to a quarter of %v", more, tt.least)
					}
					quarters[min(more/(tt.least/16), 3)]++
				}
				for i, n := range quarters {
					if n < relays/8 {
						t.Errorf("%d of %d open in quarter %d of the jitter: they come together", n, relays, i+1)
					}
				}
			})
		})
	}
}
