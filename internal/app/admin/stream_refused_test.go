package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery"
)

func TestStatusSaysWhichRouteAnItemWaitsFor(t *testing.T) {
	for streamed, want := range map[bool]string{false: "single calls", true: "repeated"} {
		o := overviewOf(func(s *situation) {
			s.lane.Since = s.ago(7 * time.Minute)
			s.lane.Streamed = streamed
			s.sends.StreamFailure = "unauthorized: HTTP 403"
		})
		if len(o.Needs) == 0 || !o.Needs[0].Is(delivery.Behind) || !strings.Contains(o.Needs[0].Fix, want) {
			t.Errorf("want %q, got %+v", want, o.Needs)
		}
	}
}

// A backlog that a failing stream causes needs a person. A few items that wait for a retry meanwhile don't.
func TestBacklogWithoutTheStreamNeedsAPerson(t *testing.T) {
	for waiting, want := range map[int64]int{2: 0, 3000: 1} {
		o := overviewOf(func(s *situation) {
			s.lane.Since = s.ago(90 * time.Second)
			s.lane.Waiting = &waiting
			s.sends.StreamFailure = "unreachable"
		})
		if len(o.Needy()) != want {
			t.Errorf("with %d items: got %+v", waiting, o.Needs)
		}
	}
}
