package admin

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/engine/verify/payers"
)

// Usage that waits for a fault of the database is owed. Nobody is told to give it up.
func TestNoWriteOffForAFault(t *testing.T) {
	unreadable := []problem.Case{payers.ViewFails.New("correct the view", "")}
	for _, c := range []struct {
		reason   string
		problems []problem.Case
		offered  bool
	}{
		{"no_customer", nil, true},
		{"no_customer", unreadable, false},
		{"window_locked", nil, false},
		{"item_refused: permission denied for table outbox", nil, false},
		{"item_locked by process 7", nil, false},
	} {
		held := count.HeldUsage{Reason: c.reason}
		fix := differences(&monitor.Safety{Held: []count.HeldUsage{held}, Problems: c.problems}, "Stripe")[0].Fix
		if strings.Contains(fix, "write-off") != c.offered {
			t.Errorf("%+v: %s", c, fix)
		}
	}
}
