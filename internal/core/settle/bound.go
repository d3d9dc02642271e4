package settle

import (
	"cmp"

	"github.com/shopspring/decimal"
)

var one = decimal.NewFromInt(1)

// Line is an invoice line: one that was finalized, was never made, or is still open.
type Line struct {
	Price
	// Quantity is what the line has billed, or if it is open, will bill at least.
	Quantity decimal.Decimal `json:"Quantity"`
	// Decided is what it lacks, and was carried, waived or called free.
	Decided decimal.Decimal `json:"Decided"`
	// Off is the share that discounts surely take off, from 0 to 1. On an open line they may take up to MostOff.
	Off     decimal.Decimal `json:"Off"`
	MostOff decimal.Decimal `json:"MostOff"`
	// Allowance is the cost up to which a discount of a fixed amount leaves nothing to pay.
	Allowance decimal.Decimal `json:"Allowance"`
	// Balance names what has paid for the whole line in the customer's place, such as a credit grant, or is "". It may
	// have had more to give, so usage can only move to a line with the same one.
	Balance string `json:"Balance"`
}

// Adds returns what a debt would have added to the cost of its own line.
func (l Line) Adds(debt decimal.Decimal) decimal.Decimal {
	base := l.Quantity.Add(l.Decided)
	paid := l.net(base)
	for _, t := range l.Tiers { // a total that has fallen at a volume tier wasn't refunded
		if debt.IsPositive() && t.UpTo.GreaterThanOrEqual(l.Quantity) && t.UpTo.LessThan(base) {
			paid = decimal.Max(paid, l.net(t.UpTo))
		}
	}
	return l.net(base.Add(debt)).Sub(paid)
}

// worth returns what all debts of a line would have added together.
func (l Line) worth(total decimal.Decimal) decimal.Decimal {
	return l.net(l.Quantity.Add(total)).Sub(l.net(l.Quantity))
}

func (l Line) net(quantity decimal.Decimal) decimal.Decimal {
	cost := l.Cost(quantity).Mul(one.Sub(l.Off))
	if l.Allowance.IsPositive() {
		return decimal.Max(cost, l.Allowance)
	}
	return cost
}

// AddsAtMost returns the most that a debt can add to the cost of an open line, apart from rounding to packs.
func (l Line) AddsAtMost(debt decimal.Decimal) decimal.Decimal {
	if debt.IsNegative() {
		least, _ := l.reach(l.Quantity.Add(debt), debt.Neg())
		paid := one.Sub(l.MostOff)
		if l.Allowance.IsPositive() && l.Cost(l.Quantity.Add(debt)).Mul(paid).LessThan(l.Allowance) {
			paid = decimal.Zero
		}
		return decimal.Min(least.Mul(paid), least).Neg()
	}
	_, most := l.reach(l.Quantity, debt)
	return most.Mul(one.Sub(l.Off))
}

// floor returns the least quantity at which a debt adds no more to an open line than it does now.
func (l Line) floor(debt decimal.Decimal) decimal.Decimal {
	cost := l.AddsAtMost(debt)
	now := decimal.Max(l.Quantity, decimal.Zero)
	return now.Sub(largest(now, func(less decimal.Decimal) bool {
		l.Quantity = now.Sub(less)
		return l.AddsAtMost(debt).LessThanOrEqual(cost)
	}))
}

// CoveredUnlike says that the customer might not have paid for more usage on this line, unlike on another, or is "".
func (l Line) CoveredUnlike(open Line) string {
	if cmp.Or(l.Balance, open.Balance) == open.Balance {
		return ""
	}
	return "in its own period it might have been covered by " + l.Balance
}

// Split has the parts of a debt that need nobody. Both have its sign, and must be recorded together.
type Split struct{ Free, Fits decimal.Decimal }

// Bound divides a debt: usage that its own line lacks, or if it is negative, has too much. open is nil if no line
// can take it.
func Bound(debt decimal.Decimal, own Line, open *Line) Split {
	cost := own.Adds(debt)
	if cost.Sign() != debt.Sign() {
		return Split{Free: debt}
	}
	free := own.included(decimal.Max(debt, decimal.Zero))
	switch {
	case open == nil || open.Currency != own.Currency:
		return Split{Free: free}
	case debt.IsNegative():
		return boundCredit(debt, own, open)
	case own.CoveredUnlike(*open) != "":
		return Split{Free: free}
	}
	fits := largest(debt.Sub(free), func(units decimal.Decimal) bool {
		return open.AddsAtMost(units).LessThanOrEqual(decimal.Min(own.Adds(free.Add(units)), cost))
	})
	if own.Volume && fits.LessThan(debt) {
		return Split{}
	}
	if own.Adds(free.Add(fits)).GreaterThanOrEqual(cost) { // the last units are beyond a cap, or in a pack that is paid
		free = debt.Sub(fits)
	}
	return Split{Free: free, Fits: fits}
}

// boundCredit gives back all units that the customer has paid for, or none.
func boundCredit(credit decimal.Decimal, own Line, open *Line) Split {
	corrected := own
	corrected.Decided = own.Decided.Add(credit)
	free := corrected.included(credit.Neg()).Neg()
	owed := own.Adds(credit)
	if own.Pack.IsPositive() && own.Pack.Equal(open.Pack) { // rounding keeps back one pack at most
		_, unrounded := own.reach(decimal.Zero, credit)
		owed = unrounded.Mul(one.Sub(own.Off))
	}
	for _, s := range []Split{{Free: free, Fits: credit.Sub(free)}, {Fits: credit}} {
		if open.AddsAtMost(s.Fits).LessThanOrEqual(owed) {
			return s
		}
	}
	return Split{}
}

// included returns how many of some further units would add nothing, before the first that would. One that is
// included in part counts.
func (l Line) included(units decimal.Decimal) decimal.Decimal {
	if l.Pack.IsPositive() || l.Volume { // units only have a price together
		return decimal.Zero
	}
	adds := func(part decimal.Decimal) bool { return l.Adds(part).IsPositive() }
	free := largest(units, func(part decimal.Decimal) bool { return !adds(part) })
	if step := stepOf(units); !adds(free.Add(step.Shift(-9))) {
		free = free.Add(step)
	}
	return decimal.Min(free, units)
}

// stepOf returns the smallest part into which a quantity is divided.
func stepOf(quantity decimal.Decimal) decimal.Decimal {
	if quantity.IsInteger() {
		return one
	}
	return decimal.New(1, -6)
}

// largest returns the greatest part of a total for which a condition holds. If it holds for several ranges, that is the
// end of one of them, or 0.
func largest(total decimal.Decimal, holds func(decimal.Decimal) bool) decimal.Decimal {
	if holds(total) {
		return total
	}
	low := decimal.Zero
	high := total
	for {
		middle := low.Add(high).Mul(decimal.New(5, -1)).Truncate(-stepOf(total).Exponent())
		switch {
		case middle.Equal(low):
			return low
		case holds(middle):
			low = middle
		default:
			high = middle
		}
	}
}
