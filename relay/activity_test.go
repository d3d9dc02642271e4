package relay

import (
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	var h Histogram
	if got := h.Quantile(.5); got != 0 {
		t.Errorf("the median of nothing is %v", got)
	}
	h[bucket(7*time.Millisecond)], h[bucket(time.Second)], h[bucket(24*time.Hour)] = 2, 1, 1
	for q, want := range map[float64]time.Duration{.25: 7500 * time.Microsecond, .5: 10 * time.Millisecond, .75: time.Second, 1: 10 * time.Minute} {
		if got := h.Quantile(q); got != want {
			t.Errorf("quantile %v: got %v, want %v", q, got, want)
		}
	}
	if h.Count() != 4 || h.Within(time.Second) != 3 || h.Within(5*time.Millisecond) != 0 {
		t.Errorf("miscounted: %v", h)
	}
}
