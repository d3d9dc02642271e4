package settle

import "github.com/shopspring/decimal"

// A carry may rely on the tier that the open line has reached. A correction can then put that line into another one.
//
// The first 1,000 units cost 3 cents each, and further ones 1 cent. March lacks 500 units at 1 cent. April already has
// 3,000, so they are carried. Then April's own usage is corrected to 300, and its invoice bills the 500 at 3 cents. The
// customer has overpaid 1,000 cents. The amends are a credit of that worth: 1,000 units at March's 1 cent.

// reliable returns the open line on which a carry is priced. If the debt's own price has a
// cap (a last tier at 0 cents), an open line with 3,000 units is priced as if it had none.
// Amends are valued at the debt's own price, so beyond the cap they couldn't repay a carry
// that ends up in a dearer tier.
func (d *Debt) reliable(open Line) Line {
	if tiers := d.Own.Tiers; tiers[len(tiers)-1].Unit.IsZero() {
		open.Quantity = decimal.Min(open.Quantity, decimal.Zero)
	}
	return open
}

// overpaid returns how much of a debt was carried to lines that have ended below the carry's Floor, and what that has
// cost beyond its bound.
func (a *Account) overpaid(d *Debt) (units, cost decimal.Decimal) {
	for i := range a.Debts {
		target := &a.Debts[i]
		if !target.pricesCarries() {
			continue
		}
		carry := d.policyCarriesIn(target.Used)
		if carry.Carried.IsNegative() && target.Cause.Rule().Effect == NoCarry {
			continue // the credit is a debt of its own: see separateCredits
		}
		beside := target.Invoiced.Add(target.Amount).Sub(carry.Carried) // all else that the line has
		reliedOn := beside
		for j := range a.Debts { // two carries can't each rely on the other
			other := a.Debts[j].policyCarriesIn(target.Used)
			if &a.Debts[j] != d && other.Floor.GreaterThanOrEqual(carry.Floor) {
				reliedOn = reliedOn.Sub(decimal.Max(other.Carried, decimal.Zero))
			}
		}
		if carry.Floor.GreaterThan(decimal.Max(reliedOn, decimal.Zero)) {
			paid := decimal.Max(carry.paidBeside(beside), carry.paidBeside(reliedOn))
			units = units.Add(carry.Carried.Abs())
			cost = cost.Add(decimal.Max(paid.Sub(carry.Cost.Decimal), decimal.Zero))
		}
	}
	return units, cost
}

// makeAmends owes the customer what some carried units have cost beyond their bound, or without a price those units.
// It records them as free on top of a debt that is already settled, which leaves a credit to be decided.
func (s *settlement) makeAmends(units, overpaid decimal.Decimal) {
	s.reopenFree()
	if s.debt.Own.Tiers != nil {
		units = s.debt.amendsFor(overpaid, units, s.balance)
	}
	s.record(Split{Free: units})
	s.made.Amends = units
	s.made.Overpaid = overpaid
	s.amends = s.amends.Add(units)
	s.verdict.Reversed = "a correction has moved the carried usage into another price tier"
}

// paidBeside returns the most that a carry has added to its line, if that has ended with some other usage.
func (d *Decision) paidBeside(usage decimal.Decimal) decimal.Decimal {
	var line Line
	if d.Onto != nil {
		line = *d.Onto
	}
	line.Quantity = decimal.Max(usage, decimal.Zero)
	discounted := line
	discounted.Off = line.MostOff
	return decimal.Max(line.worth(d.Carried), discounted.worth(d.Carried))
}

// amendsFor returns the least usage whose credit is worth a cost. A single carried unit may have cost a flat fee.
func (d *Debt) amendsFor(cost, carried decimal.Decimal, b balance) decimal.Decimal {
	worth := func(units decimal.Decimal) decimal.Decimal {
		after := b
		after.owed = b.owed.Sub(units)
		after.amends = b.amends.Add(units)
		return d.ownLine(units.Neg(), after).Adds(units.Neg()).Neg()
	}
	most := carried.Shift(12) // more than any amends: where the search ends
	cost = decimal.Min(cost, worth(most))
	tooFew := largest(most, func(units decimal.Decimal) bool { return worth(units).LessThan(cost) })
	return tooFew.Add(stepOf(most))
}
