package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

// An old doubt is dangerous to send again, and the advice says so.
func TestAdvice(t *testing.T) {
	now := time.Date(2025, 1, 2, 3, 4, 5, 0, time.UTC)
	for hours, want := range map[int]string{1: "within 23h", 30: "WARNING: the first attempt was 1d6h ago"} {
		first := now.Add(-time.Duration(hours) * time.Hour)
		r := &machine.Record{ID: 1, Exporter: "stripe", State: machine.Uncertain, FirstAttemptAt: &first, Now: now}
		if got := strings.Join(Advice(r, Billed), "\n"); !strings.Contains(got, want) {
			t.Errorf("%d hours: got %s, want %q", hours, got, want)
		}
	}
	if got := Advice(&machine.Record{Exporter: "kafka", State: machine.Uncertain, FirstAttemptAt: &now, Now: now}, Delivered); !strings.Contains(got[len(got)-1], "delivers it twice") {
		t.Errorf("another lane is promised what Stripe does: %v", got)
	}
	when := now
	if got := Advice(&machine.Record{State: machine.Rejected, AbandonedAt: &when}, Billed); !strings.Contains(got[0], "abandoned") {
		t.Errorf("got %v", got)
	}
	if got := Advice(&machine.Record{State: machine.Pending, NextAttemptAt: now.Add(90 * time.Second), Now: now}, Billed); !strings.Contains(got[0], "in 1m30s") {
		t.Errorf("got %v", got)
	}
}
