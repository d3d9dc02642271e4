package kafka

import (
	"testing"
	"time"
)

// However many items an outage has collected, they return slowly enough to leave the lane to others, and soon after its end.
func TestWaitlist(t *testing.T) {
	for _, tt := range []struct {
		perSecond int
		outage    time.Duration
		longest   time.Duration
	}{
		{1, time.Minute, shortestWait},
		{33, time.Minute, 3 * time.Second},
		{33, 10 * time.Minute, 21 * time.Second},
		{1000, 10 * time.Second, 5 * time.Second},
		{1000, 2 * time.Minute, longestWait},
	} {
		const tick = 100 * time.Millisecond
		var w waitlist
		start := time.Now()
		due := map[time.Duration]int{}
		var longest time.Duration
		returns := 0
		for now := time.Duration(0); now < tt.outage; now += tick {
			items := due[now]
			if now >= tt.outage-5*time.Second {
				returns += items
			}
			if now%time.Second == 0 {
				items += tt.perSecond
			}
			for ; items > 0; items -= min(items, 50) {
				delay := w.join(min(items, 50), start.Add(now))
				longest = max(longest, delay)
				due[(now + delay + tick - 1).Truncate(tick)] += min(items, 50)
			}
		}
		if longest > tt.longest || returns/5 > 1100+3*tt.perSecond {
			t.Errorf("%+v: an item waited for %v, and %d returned each second at the end", tt, longest, returns/5)
		}
	}
}
