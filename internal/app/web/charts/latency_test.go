package charts

import (
	"testing"

	"github.com/weir-relay/weir/relay"
)

// An item that has waited for 96 seconds must not show as a wait of almost ten minutes.
func TestLongWaitsShowAsRanges(t *testing.T) {
	want := []string{"", "2.5–10 s", "10–60 s", "1–10 min", "over 10 min"}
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
