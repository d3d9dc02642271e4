package admin

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/core/health"
)

func TestAFailoverExplainsANewSlot(t *testing.T) {
	for age, want := range map[time.Duration]int{time.Minute: 1, time.Hour: 2} {
		o := overviewOf(func(s *situation) {
			s.safety.Problems = []health.Problem{{Code: "doubt.lost_commits", Level: health.Warn, Since: s.ago(age)}}
			s.report.Problems = []health.Problem{{Code: "slot.recreated", Level: health.Warn}}
		})
		if len(o.Needy()) != want || len(o.Needs) != 2 {
			t.Errorf("%v after a failover, want %d of 2 problems to need a person: %+v", age, want, o.Needs)
		}
	}
}
