package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

func TestAFailoverExplainsANewSlot(t *testing.T) {
	for age, want := range map[time.Duration]int{time.Minute: 1, time.Hour: 2} {
		o := overviewOf(func(s *situation) {
			s.safety.Problems = []problem.Case{{Code: "doubt.lost_commits", Severity: problem.Warning, Since: s.ago(age)}}
			s.report.Problems = []problem.Case{problem.SlotRecreated.New("", "")}
		})
		if len(o.Needy()) != want || len(o.Needs) != 2 {
			t.Errorf("%v after a failover, want %d of 2 problems to need a person: %+v", age, want, o.Needs)
		}
	}
}

// A message that is enqueued again long after a failover looks like another database's. Usage has a time that tells.
func TestLostRowsThatAreBackLate(t *testing.T) {
	for _, c := range []struct {
		failover, messages bool
		want               string
	}{
		{false, true, "copy.identities page"},
		{true, false, "copy.identities page"},
		{true, true, "copy.identities ticket"},
	} {
		o := overviewOf(func(s *situation) {
			s.safety.Problems = []problem.Case{delivery.SentElsewhere.New("", "").In("eu")}
			if c.failover {
				s.safety.Problems = append(s.safety.Problems, problem.Case{Code: "doubt.lost_commits", Severity: problem.Warning})
			}
			if c.messages {
				s.onlyMessages()
			}
		})
		if alarms(o.Needs) != c.want || strings.Contains(o.Needs[0].Fix, "enqueued again") != c.failover {
			t.Errorf("%+v: got %+v", c, o.Needs)
		}
	}
}
