package measure

import (
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	var h Histogram
	for i := 1; i <= 1000; i++ {
		h.Add(time.Duration(i) * time.Millisecond)
	}
	h.Add(-time.Second) // a clock that was set back
	h.Add(time.Hour)
	d := h.Summary()
	near := func(got, want float64) bool { return got > want*0.998 && got < want*1.002 }
	if d.Count != 1002 || !near(d.P50, 500) || !near(d.P99, 991) || !near(d.Max, 600_000) {
		t.Errorf("got %+v", d)
	}
}
