package settle

import (
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"
)

// The setting is named exactly where raising it settles the debt.
func TestVerdictNamesALimitThatIsTooLow(t *testing.T) {
	for name, tt := range map[string]struct {
		owed     int64
		cause    Cause
		choice   Choice
		findings Findings
		names    bool
	}{
		"within the limit":  {owed: 100, cause: Late},
		"above the limit":   {owed: 101, cause: Late, names: true},
		"never invoiced":    {owed: 101, cause: Uninvoiced},
		"the seller asks":   {owed: 101, cause: Uninvoiced, choice: Ask},
		"a refund":          {owed: -101, cause: Late},
		"a person's anyway": {owed: 101, cause: Late, findings: Findings{MeterGuessed: true}},
	} {
		amount := decimal.NewFromInt(tt.owed)
		debt := Debt{Lined: tt.cause == Late, Amount: amount, Rebillable: amount, Findings: tt.findings,
			Cause: tt.cause,
			Own:   &Quote{Tiers: []Tier{{Unit: one}}, Quantity: decimal.NewFromInt(500)}}
		decide := func(limit int64) Verdict {
			policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(decimal.NewFromInt(limit))}
			policy.Choices = map[Cause]Choice{tt.cause: tt.choice}
			verdicts, _ := Decide(Account{Debts: []Debt{debt}, Open: &Opening{Obstacle: noSubscription}}, policy, time.Now())
			return verdicts[0]
		}
		got := decide(100)
		raisingHelps := got.State == Asking && decide(1000).State == Settled
		if strings.Contains(got.Why(), "write_off_up_to") != tt.names || raisingHelps != tt.names {
			t.Errorf("%s: got %+v, and with a higher limit %+v", name, got, decide(1000))
		}
	}
}
