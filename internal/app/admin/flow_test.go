package admin

import (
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
