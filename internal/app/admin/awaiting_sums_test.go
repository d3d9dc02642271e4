package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/failover"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

func TestWaitingForSumsCallsNobodyAndHidesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(*situation)
		urgent  string // a part of the first problem's text; "" if nobody is needed
	}{
		"only those wait":    {func(*situation) {}, ""},
		"others are on time": {func(s *situation) { s.lane.Next.Since = s.ago(time.Second); s.usageWaits(time.Second) }, ""},
		"another is late":    {func(s *situation) { s.lane.Next.Since = s.ago(7 * time.Minute) }, "oldest item has waited for 7m"},
		"raw usage is late":  {func(s *situation) { s.usageWaits(6 * time.Minute) }, "raw usage has waited for 6m"},
		"no sums":            {func(s *situation) { s.sends.OldItems = "can't read" }, "oldest item has waited for 16m"},
		"overdue":            {func(s *situation) { s.lane.Since = s.ago(3 * time.Hour) }, "oldest item has waited for 3h"},
		"paused":             {func(s *situation) { s.pause(16 * time.Minute) }, "ann"},
		"an invoice is near": {func(s *situation) {
			s.safety.Problems[0].Set(problem.Page)
			s.safety.Problems[0].By = s.ago(-20 * time.Minute)
		}, "old items"},
	} {
		o := overviewOf(func(s *situation) {
			s.lane.Since, s.lane.AwaitsSums = s.ago(16*time.Minute), true
			s.safety.Problems = []problem.Case{failover.AwaitingSums.New("", "old items")}
			c.arrange(s)
		})
		if c.urgent == "" && o.Title != "Usage flows. Nothing needs you." ||
			c.urgent != "" && (!o.Needs[0].Pages() || !strings.Contains(o.Needs[0].Text, c.urgent)) {
			t.Errorf("%s: got %q and %+v", name, o.Title, o.Needs)
		}
	}
}
