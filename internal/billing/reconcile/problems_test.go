package reconcile_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// What may end by itself calls nobody until it has lasted.
func TestCasesBecomeTicketsOnceTheyHaveLasted(t *testing.T) {
	since := time.Unix(1e9, 0)
	findings := reconcile.Findings{Differ: 1, Oldest: []reconcile.Difference{{}}, DifferSince: &since, Dropped: 1, DroppedSince: &since}
	failing := reconcile.Verifying{Error: "down", Since: &since}
	for lasted, want := range map[time.Duration][3]problem.Severity{
		59 * time.Minute: {problem.Warning, problem.Warning, problem.Warning},
		23 * time.Hour:   {problem.Warning, problem.Warning, problem.Ticket},
		24 * time.Hour:   {problem.Ticket, problem.Ticket, problem.Ticket},
	} {
		now := since.Add(lasted)
		for i, p := range append(findings.Cases("Stripe", 10, now), failing.Problem("stripe", "Stripe", now)) {
			if p.Severity != want[i] {
				t.Errorf("after %v, %s is a %s, want a %s", lasted, p.Code, p.Severity, want[i])
			}
		}
	}
}
