package settle

import "github.com/shopspring/decimal"

// Split has the parts of a debt that need nobody. Both have its sign, and must be recorded together.
type Split struct {
	Free decimal.Decimal // would have cost nothing on its own line
	Fits decimal.Decimal // costs no more on the open line than it would have on its own
}

// Bound divides a debt: usage that its own line lacks, or if it is negative, has too much. open is nil if no line
// can take it. Units fit only if they can cost no more than the same units would have. For a debt of 70:
//
//   - at 1 cent then and now, all fit;
//   - at 1 cent then and 2 now, none fit, and not half of them;
//   - if the own line had 20 included units left, 20 are free and 50 fit;
//   - if the own line was 20 units below a cap, 20 fit and 50 are free.
//
// A debt is also free if it would have moved the cost the other way. At a volume price of
// 5 cents up to 1,000 and 3 above, correcting 1,100 to 900 would raise the cost from 3,300
// cents to 4,500. The -200 are free: the customer is neither credited nor charged.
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
	case own.hasOtherBalance(*open):
		return Split{Free: free}
	}
	fits := largest(debt.Sub(free), func(units decimal.Decimal) bool {
		return open.AddsAtMost(units).LessThanOrEqual(decimal.Min(own.Adds(free.Add(units)), cost))
	})
	if own.Volume && fits.LessThan(debt) { // units only have a price together
		return Split{}
	}
	if own.Adds(free.Add(fits)).GreaterThanOrEqual(cost) { // the last units are beyond a cap, or in a pack that is paid
		free = debt.Sub(fits)
	}
	return Split{Free: free, Fits: fits}
}

// boundCredit gives back all units that the customer has paid for, or none. A line has billed 120 with 100 included, and
// 70 are corrected. 50 of them were free. The other 20 fit if they surely take as much off the open line as they cost.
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
