package admin

import (
	"strings"
	"testing"
	"time"
)

func TestStatusSaysWhichRouteAnItemWaitsFor(t *testing.T) {
	for streamed, want := range map[bool]string{false: "wait for single calls", true: "must be repeated there"} {
		o := overviewOf(func(s *situation) {
			s.lane.Since = s.ago(7 * time.Minute)
			s.lane.Streamed = streamed
			s.sends.StreamFailure = "unauthorized: HTTP 403"
		})
		if len(o.Needs) == 0 || !strings.Contains(o.Needs[0].Fix, want) {
			t.Errorf("want %q, got %+v", want, o.Needs)
		}
	}
}
