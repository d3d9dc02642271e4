package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/failover"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

func TestWaitingForSumsCallsNobodyAndHidesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(*situation)
		pages   *problem.Kind // of the first problem; nil if nobody is needed
		names   string        // the age or the person in its text
	}{
		"only those wait":    {func(*situation) {}, nil, ""},
		"others are on time": {func(s *situation) { s.lane.Next.Since = s.ago(time.Second); s.usageWaits(time.Second) }, nil, ""},
		"another is late":    {func(s *situation) { s.lane.Next.Since = s.ago(7 * time.Minute) }, delivery.Behind, " 7m"},
		"raw usage is late":  {func(s *situation) { s.usageWaits(6 * time.Minute) }, delivery.Behind, " 6m"},
		"no sums":            {func(s *situation) { s.sends.OldItems = "can't read" }, delivery.Behind, " 16m"},
		"overdue":            {func(s *situation) { s.lane.Since = s.ago(3 * time.Hour) }, delivery.Behind, " 3h"},
		"paused":             {func(s *situation) { s.pause(16 * time.Minute) }, delivery.PausedTooLong, "ann"},
		"an invoice is near": {func(s *situation) {
			s.safety.Problems[0].Set(problem.Page)
			s.safety.Problems[0].By = s.ago(-20 * time.Minute)
		}, failover.AwaitingSums, ""},
	} {
		o := overviewOf(func(s *situation) {
			s.lane.Since, s.lane.AwaitsSums = s.ago(16*time.Minute), true
			s.safety.Problems = []problem.Case{failover.AwaitingSums.New("", "old items")}
			c.arrange(s)
		})
		if c.pages == nil && o.Title != "Usage flows. Nothing needs you." ||
			c.pages != nil && (!o.Needs[0].Is(c.pages) || !o.Needs[0].Pages() || !strings.Contains(o.Needs[0].Text, c.names)) {
			t.Errorf("%s: got %q and %+v", name, o.Title, o.Needs)
		}
	}
}
