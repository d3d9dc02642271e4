package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/relay"
)

func TestOnlyALockThatLastsNeedsAPerson(t *testing.T) {
	const locked = "canceling statement due to lock timeout (SQLSTATE 55P03): SELECT pg_terminate_backend(7)"
	for _, c := range []struct {
		failure, state string
		lasted         time.Duration
		needed         bool
	}{
		{locked, "55P03", 18 * time.Second, false},
		{locked, "55P03", 40 * time.Second, true},
		{"permission denied (SQLSTATE 42501)", "42501", time.Second, true},
		{"a trigger quotes (SQLSTATE 55P03) (SQLSTATE P0001)", "P0001", time.Second, true},
	} {
		o := overviewOf(func(s *situation) {
			s.report.Troubles = []relay.Trouble{{Step: relay.StepLook, Since: *s.ago(c.lasted), Error: c.failure, SQLState: c.state}}
		})
		if len(o.Needs) != 1 || (len(o.Needy()) == 1) != c.needed || strings.Contains(o.Needs[0].More(), c.failure) != c.needed {
			t.Errorf("%q for %v: got %q and %+v", c.failure, c.lasted, o.Title, o.Needs)
		}
	}
}
