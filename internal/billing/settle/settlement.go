package settle

import (
	"time"

	"github.com/shopspring/decimal"
)

// settlement is the work on one debt.
type settlement struct {
	account   *Account
	index     int // of the debt in the account
	debt      *Debt
	open      *Opening            // a copy of the debt's
	most      decimal.NullDecimal // that may be carried: see decideShared
	policy    Policy
	now       time.Time
	obstacles []Obstacle // of the debt's findings

	balance // of the debt, with what is decided so far
	made    Decision
	verdict Verdict
}

func newSettlement(a *Account, index int, p Policy, now time.Time) *settlement {
	d := &a.Debts[index]
	return &settlement{
		account:   a,
		index:     index,
		debt:      d,
		open:      new(*a.Open.For(d)),
		policy:    p,
		now:       now,
		obstacles: d.obstacles(),
		balance:   d.balance(),
		made:      Decision{At: now, Intent: Waived},
		verdict:   Verdict{LastDay: d.LastDay},
	}
}

// waive adds a write-off to the decision.
func (s *settlement) waive(amount decimal.Decimal) {
	s.made.WrittenOff = s.made.WrittenOff.Add(amount)
	s.waived = s.waived.Add(amount)
	s.owed = s.owed.Sub(amount)
}

// givenUp returns what is waived, apart from the usage that another line bills.
func (s *settlement) givenUp() decimal.Decimal {
	return s.waived.Sub(Common(s.waived, s.debt.Findings.Elsewhere))
}

// record adds free and carried usage to the decision, and the carried usage to the open line.
func (s *settlement) record(split Split) {
	s.made.Carried = s.made.Carried.Add(split.Fits)
	s.made.Free = s.made.Free.Add(split.Free)
	s.made.WrittenOff = s.made.WrittenOff.Add(split.Free)

	s.carried = s.carried.Add(split.Fits)
	s.free = s.free.Add(split.Free)
	s.owed = s.owed.Sub(split.Fits).Sub(split.Free)

	open := &s.open.Quote
	open.Quantity = open.Quantity.Add(split.Fits)
}

// addCost adds to the most that the decision's carry costs on its new line.
func (s *settlement) addCost(cost decimal.Decimal) {
	s.made.Cost = decimal.NewNullDecimal(s.made.Cost.Decimal.Add(cost))
	s.cost = s.cost.Add(cost)
}
