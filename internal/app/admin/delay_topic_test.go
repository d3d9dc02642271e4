package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// A topic that has been forbidden for a minute needs a person, although the lane's other topics work.
func TestForbiddenTopicNeedsAPerson(t *testing.T) {
	now := time.Now()
	since := now.Add(-61 * time.Second)
	failing := schedule.Isolated{Since: since, Code: "topic_authorization_failed", Detail: "topic to.read: not authorized"}
	report := monitor.LaneReport{Isolated: 1, Longest: []schedule.Isolated{failing}, LastSuccess: &now}
	f := &Flow{Now: now}
	l := &Lane{Lane: "eu", Since: &since}
	l.join(&monitor.Relay{Report: &monitor.Report{Lanes: map[string]monitor.LaneReport{"eu": report}}})
	f.add(l)
	got := (&Overview{Flow: f, Needs: standstills(f)}).Needy()
	if len(got) != 1 || !got[0].Is(delivery.Failing) || got[0].Lane != "eu" ||
		!strings.Contains(got[0].Text, "to.read") || !strings.HasPrefix(got[0].Fix, mendAllow) {
		t.Errorf("got %+v of the delay %+v", got, l.Delay)
	}
}
