package settle

import (
	"cmp"

	"github.com/shopspring/decimal"
)

// A carry may rely on the tier that the open line has reached. A correction can then put that line into another one.

// reliable returns as much of an open line as a carry may rely on. Amends are usage on top of the debt, and beyond a
// cap that is worth nothing. So a debt whose price has one relies on no tier.
func (d *Debt) reliable(open Line) Line {
	if tiers := d.Own.Tiers; tiers[len(tiers)-1].Unit.IsZero() {
		open.Quantity = decimal.Min(open.Quantity, decimal.Zero)
	}
	return open
}

// overpaid returns how much of a debt was carried to such lines, and what that has cost beyond its bound.
func (a *Account) overpaid(d *Debt) (units, cost decimal.Decimal) {
	for i := range a.Debts {
		to := &a.Debts[i]
		carried := d.carriedIn(to.Used, false)
		refunded := carried.Carried.IsNegative() && to.Cause.Rule().Effect == Bars // see separateCredits
		if to.CarriedIn.IsZero() || to.Void || refunded {
			continue
		}
		all := to.Invoiced.Add(to.Amount).Sub(carried.Carried)
		rest := all
		for j := range a.Debts { // two carries can't each rely on the other
			other := &a.Debts[j]
			if also := other.carriedIn(to.Used, false); other != d && also.Floor.GreaterThanOrEqual(carried.Floor) {
				rest = rest.Sub(decimal.Max(also.Carried, decimal.Zero))
			}
		}
		if carried.Floor.GreaterThan(decimal.Max(rest, decimal.Zero)) {
			paid := decimal.Max(carried.paidBeside(all), carried.paidBeside(rest))
			units = units.Add(carried.Carried.Abs())
			cost = cost.Add(decimal.Max(paid.Sub(carried.Cost.Decimal), decimal.Zero))
		}
	}
	return units, cost
}

// paidBeside returns the most that a carry has added to its line, if that has ended with some other usage.
func (d *Decision) paidBeside(usage decimal.Decimal) decimal.Decimal {
	line := *cmp.Or(d.Onto, &Line{})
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
	most := carried.Shift(12)
	cost = decimal.Min(cost, worth(most))
	return largest(most, func(units decimal.Decimal) bool { return worth(units).LessThan(cost) }).Add(stepOf(most))
}
