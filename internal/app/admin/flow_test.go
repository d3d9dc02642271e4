package admin

import (
	"os"
	"regexp"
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

func TestEveryDocumentedHoldHasWords(t *testing.T) {
	page, err := os.ReadFile("../../../docs/usage.md")
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile("(?s)\\| `unknown_meter` .*?\n\n").Find(page)
	for _, row := range strings.Split(strings.TrimSpace(string(table)), "\n") {
		if code := strings.Split(row, "`")[1]; HeldFor(code+": details").Code != code {
			t.Errorf("heldReasons lacks %s", code)
		}
	}
}
