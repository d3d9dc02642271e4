package settle

import (
	"testing"
	"time"

	"github.com/shopspring/decimal"
)

// Two dropped keys were included in their price. One returns on the period's next line, which bills three.
func TestCorrectionOfFreeUsageIsNoRefund(t *testing.T) {
	two := decimal.NewFromInt(2)
	three := decimal.NewFromInt(3)
	price := Quote{Line: Line{Price: Price{Tiers: []Tier{{UpTo: two}, {Unit: three}}}}}
	debt := Debt{
		Gap: Gap{Place: Place{Cause: Dropped}, Beside: three}, Amount: one, Missed: one, Own: &price,
		Decisions: []Decision{{WrittenOff: two, Free: two, Intent: Waived}},
	}
	policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}
	verdicts, made := Decide(Account{Debts: []Debt{debt}, Open: &Opening{Quote: price}}, policy, time.Now())
	if verdicts[0].State != Settled || !made[0].Carried.IsZero() || !made[0].Free.Equal(one.Neg()) {
		t.Errorf("got %+v and %+v, want one free unit less", verdicts[0], made[0])
	}
}
