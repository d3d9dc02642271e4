package charts

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/relay"
)

// An item that has waited for 96 seconds must not show as a wait of almost ten minutes.
func TestLongWaitsShowAsRanges(t *testing.T) {
	want := []string{"", "2.5–10s", "10–60s", "1–10m", "over 10m"}
	for i, text := range want {
		var h relay.Histogram
		h[len(h)-len(want)+i] = 1
		for _, q := range []float64{0.01, 0.5, 0.99} {
			if got := LatencyRange(h.Quantile(q)); got != text {
				t.Errorf("quantile %v of %v shows as %q, want %q", q, h, got, text)
			}
		}
	}
}

// A chart's table is no more exact than the histogram either.
func TestTableShowsLongWaitsAsRanges(t *testing.T) {
	now := time.Now()
	hour := &Timeline{Name: "hour", from: now.Add(-time.Hour), now: now, step: time.Minute, Steps: 61, All: make([]monitor.Rollup, 61)}
	hour.All[0].At = hour.from
	waits := &hour.All[0].Latency
	waits[1] = 2            // up to half a millisecond
	waits[len(waits)-2] = 1 // up to ten minutes
	rows := hour.Heat().Rows
	for i, want := range [][]string{{"0.44", "1–10m"}, {"—", "—"}} {
		if got := rows[i].Values; !slices.Equal(got, want) {
			t.Errorf("row %d: got %q, want %q", i, got, want)
		}
	}
}
