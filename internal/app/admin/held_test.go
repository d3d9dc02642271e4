package admin

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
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
		fix := heldUsage(&monitor.Safety{Held: []count.HeldUsage{held}, Problems: c.problems})[0].Fix
		if strings.Contains(fix, "write-off") != c.offered {
			t.Errorf("%+v: %s", c, fix)
		}
	}
}

// A new hold needs no entry here in order to count as unbilled usage, and held windows count only once.
func TestUsageOfAnySourceIsUnbilled(t *testing.T) {
	db := &Database{Settings: &config.Config{}}
	for _, code := range []string{"held.made_up", "invoice.made_up", "made.up"} {
		found := (&problem.Kind{Code: code, Severity: problem.Ticket, Money: true}).New("", "")
		found.Subject = problem.Subject{Meter: "tokens", Tenant: "acme"}
		found.Amount = "7"
		needs := append(count.HeldCases([]count.HeldUsage{{Reason: "no_customer"}}, nil, ""), found)
		parts, err := db.problemParts(t.Context(), withoutParts(needs, []problem.Case{found}))
		if err != nil || len(parts) != 1 || parts[0].Reason != code || unbilled.Add(parts).Words() != "7 `tokens`" {
			t.Errorf("%s: got %+v, %v", code, parts, err)
		}
	}
}
