package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
)

func TestCatchUp(t *testing.T) {
	report := &monitor.LaneReport{Rate: 1000, Batch: 1}
	l := Lane{Waiting: new(int64(42532)), Committed: new(62.0), Sent: new(0.0), Relays: []LaneRelay{{Report: report}}}
	if got := l.CatchUp(); got != 0 {
		t.Errorf("a lane that falls behind catches up in %v", got)
	}
	if l.Paused = report; l.CatchUp() != 45*time.Second {
		t.Errorf("after a pause: want 45s, got %v", l.CatchUp())
	}
}

func TestEveryHoldHasWords(t *testing.T) {
	const codes = `unknown_meter invalid no_meter no_customer max_series late_edge mixed_dimensions too_many_digits
		tenant_key_invalid item_locked item_refused window_locked item_exists tenant_shared tenant_moved
		tenant_unchecked same_name name_unchecked two_ways`
	for code := range strings.FieldsSeq(codes) {
		if HeldFor(code+": details").Code != code {
			t.Errorf("heldReasons lacks %s", code)
		}
	}
}
