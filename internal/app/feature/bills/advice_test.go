package bills

import (
	"strings"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// wantAdvice checks for exactly one piece of advice that names a step, or for none if step is empty.
func wantAdvice(t *testing.T, got []string, step string) {
	t.Helper()
	if step == "" && len(got) == 0 {
		return
	}
	if step == "" || len(got) != 1 || !strings.Contains(got[0], step) {
		t.Errorf("got %q, want the step %q", got, step)
	}
}

// A cause that needs its own step gets it once, however many lines have that cause.
func TestLineAdvice(t *testing.T) {
	for code, step := range map[verdict.Code]string{
		verdict.Late:           "",
		verdict.Quarantined:    "weir status",
		verdict.Abandoned:      "replacement",
		verdict.Regenerated:    "weir invoices carry",
		verdict.OldReporter:    "weir usage compare",
		verdict.MoreAtProvider: "another sender",
		verdict.LessAtProvider: "weir reconcile",
		"billed_twice":         "correct the subscription",
		"no_price":             "correct the subscription",
		"draft":                "finalize",
		"credit":               "--billed-by-hand",
	} {
		t.Run(string(code), func(t *testing.T) {
			var line LateLine
			line.Causes = []verdict.Cause{{Code: code}}
			wantAdvice(t, lineAdvice([]LateLine{line, line}), step)
		})
	}
}

// The step for a drift depends on the side that has more, and on the item that could explain it.
func TestDriftAdvice(t *testing.T) {
	for name, tt := range map[string]struct {
		found     int64 // weir has sent 10
		candidate machine.State
		why       string
		step      string
	}{
		"uncertain":      {found: 15, candidate: machine.Uncertain, step: "weir recover"},
		"rejected":       {found: 15, candidate: machine.Rejected, step: "before you replace"},
		"repeated":       {found: 15, candidate: machine.Accepted, step: "counted twice"},
		"another sender": {found: 15, step: "--acknowledge"},
		"dropped":        {found: 5, candidate: machine.Accepted, step: "--missing"},
		"counted late":   {found: 5, step: "wait a day"},
		"failover":       {found: 15, why: "lost commits"},
	} {
		t.Run(name, func(t *testing.T) {
			hour := reconcile.Comparison{
				Status:   reconcile.Differs,
				Expected: decimal.NewFromInt(10),
				Found:    decimal.NewFromInt(tt.found),
				Why:      tt.why,
			}
			if tt.candidate != "" {
				hour.Candidates = []reconcile.Candidate{{State: tt.candidate}}
			}
			wantAdvice(t, driftAdvice([]reconcile.Comparison{hour, hour}), tt.step)
			hour.Status = reconcile.InFlight
			wantAdvice(t, driftAdvice([]reconcile.Comparison{hour}), "")
		})
	}
}
