package admin

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/deliver"
)

func TestAFailoverExplainsANewSlot(t *testing.T) {
	for age, want := range map[time.Duration]int{time.Minute: 1, time.Hour: 2} {
		o := overviewOf(func(s *situation) {
			s.safety.Problems = []problem.Case{{Code: "doubt.lost_commits", Severity: problem.Warning, Since: s.ago(age)}}
			s.report.Problems = []problem.Case{deliver.SlotRecreated.New("", "")}
		})
		if len(o.Needy()) != want || len(o.Needs) != 2 {
			t.Errorf("%v after a failover, want %d of 2 problems to need a person: %+v", age, want, o.Needs)
		}
	}
}
