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

// A dropped peak at 2 cents was carried at 1 cent. The period's own peak then rose by 34, which are billed twice.
func TestCorrectionOfACarryIsCreditedAtItsRate(t *testing.T) {
	at := func(cents int64) Quote {
		return Quote{Line: Line{Price: Price{Tiers: []Tier{{Unit: decimal.NewFromInt(cents)}}}}}
	}
	carried := decimal.NewFromInt(396)
	owed := decimal.NewFromInt(362)
	now := time.Now()
	debt := Debt{
		Gap: Gap{Place: Place{Cause: Dropped}}, Amount: owed, Missed: owed, Own: new(at(2)),
		Decisions: []Decision{{At: now.Add(-day), Carried: carried, Cost: decimal.NewNullDecimal(carried), Intent: Waived}},
	}
	open := &Opening{Place: Place{Term: Term{Start: now}, Closes: now.Add(day / 2)}, Quote: at(1)}
	policy := Policy{Carry: true, Limit: decimal.NewNullDecimal(one)}
	verdicts, made := Decide(Account{Debts: []Debt{debt}, Open: open}, policy, now)
	if verdicts[0].State != Settled || !made[0].Carried.Equal(owed.Sub(carried)) {
		t.Errorf("got %+v and %+v, want a credit of 34", verdicts[0], made[0])
	}
}
