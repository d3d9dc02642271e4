package settle

import (
	"errors"

	"github.com/shopspring/decimal"
)

// Price says what a line's quantity costs.
type Price struct {
	Currency string `json:"Currency"`
	Tiers    []Tier `json:"Tiers"`  // in order; a price for each unit has one
	Volume   bool   `json:"Volume"` // the tier of the last unit prices all units
	// Pack is how many units are priced as one, after rounding. 0: each is. It excludes several tiers.
	Pack    decimal.Decimal `json:"Pack"`
	RoundUp bool            `json:"RoundUp"`
}

// Tier is a step of a price.
type Tier struct {
	UpTo decimal.Decimal `json:"UpTo"` // inclusive; ignored in the last tier
	Unit decimal.Decimal `json:"Unit"`
	Flat decimal.Decimal `json:"Flat"` // is charged once the tier is reached
}

// Cost returns what a quantity costs before discounts. A negative one has the rate of the first tier.
func (p Price) Cost(quantity decimal.Decimal) decimal.Decimal {
	if p.Pack.IsPositive() {
		quantity = Packs(quantity, p.Pack, p.RoundUp)
	}
	var cost, below decimal.Decimal
	for i, t := range p.Tiers {
		if i == len(p.Tiers)-1 || quantity.LessThanOrEqual(t.UpTo) {
			return cost.Add(t.cost(quantity.Sub(below)))
		}
		if !p.Volume {
			cost = cost.Add(t.cost(t.UpTo.Sub(below)))
			below = t.UpTo
		}
	}
	return cost
}

// Packs returns how many packs of a size are billed for a quantity.
func Packs(quantity, size decimal.Decimal, roundUp bool) decimal.Decimal {
	packs, rest := quantity.QuoRem(size, 0)
	if roundUp && rest.IsPositive() {
		return packs.Add(one)
	}
	return packs
}

func (t Tier) cost(units decimal.Decimal) decimal.Decimal { return units.Mul(t.Unit).Add(t.Flat) }

// dearest returns the most that one unit can cost.
func (p Price) dearest() decimal.Decimal {
	_, most := p.reach(decimal.Zero, one)
	return most
}

// reach returns the least and the most that some units can add to any quantity from floor on. It doesn't round packs.
func (p Price) reach(floor, units decimal.Decimal) (least, most decimal.Decimal) {
	last := len(p.Tiers) - 1
	cheapest := p.Tiers[last].Unit
	dearest := cheapest
	for i, t := range p.Tiers[:last] {
		if t.UpTo.GreaterThan(floor) {
			cheapest = decimal.Min(cheapest, t.Unit)
			dearest = decimal.Max(dearest, t.Unit)
		}
		step := p.Tiers[i+1].Flat
		if p.Volume {
			step = p.Tiers[i+1].cost(t.UpTo).Sub(t.cost(t.UpTo))
		}
		if t.UpTo.GreaterThanOrEqual(floor) {
			least = least.Add(decimal.Min(step, decimal.Zero))
			most = most.Add(decimal.Max(step, decimal.Zero))
		}
	}
	if p.Pack.IsPositive() {
		units = units.Div(p.Pack)
	}
	return least.Add(units.Mul(cheapest)), most.Add(units.Mul(dearest))
}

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
//
// At a volume price, more usage is measured from the highest cost that the line has passed
// between Quantity and Quantity + Decided. Units cost 2 cents up to 100, and all 1 cent
// above. With 90 billed and 20 decided, that is 200 cents, so 120 more add 230 - 200 = 30.
func (l Line) Adds(debt decimal.Decimal) decimal.Decimal {
	base := l.Quantity.Add(l.Decided)
	paid := l.net(base)
	for _, t := range l.Tiers {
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

// net returns what a quantity costs after discounts. Only differences of it are used, so an Allowance is a minimum here:
// with 500 cents off, going from 300 to 700 cents adds 200.
func (l Line) net(quantity decimal.Decimal) decimal.Decimal {
	cost := l.Cost(quantity).Mul(one.Sub(l.Off))
	if l.Allowance.IsPositive() {
		return decimal.Max(cost, l.Allowance)
	}
	return cost
}

// AddsAtMost returns the most that a debt can add to the cost of an open line, whatever is used later, and apart from
// rounding to packs. With 1,000 units included and then 1 cent each, 700 add at most 700 cents, even to an empty line.
// For a credit it is the least that comes off: -300 take nothing off for sure until that line has 1,300.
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

// floor returns the least quantity at which a debt adds no more to an open line than it does now. If units get cheaper
// after 1,000 and the line has 3,000, that is 1,000.
func (l Line) floor(debt decimal.Decimal) decimal.Decimal {
	cost := l.AddsAtMost(debt)
	now := decimal.Max(l.Quantity, decimal.Zero)
	return now.Sub(largest(now, func(less decimal.Decimal) bool {
		l.Quantity = now.Sub(less)
		return l.AddsAtMost(debt).LessThanOrEqual(cost)
	}))
}

// hasOtherBalance reports whether a balance might have paid for more usage on this line, and won't on the open one.
func (l Line) hasOtherBalance(open Line) bool { return l.Balance != "" && l.Balance != open.Balance }

// Quote is what the provider has said about a line's price.
type Quote struct {
	Line
	Unknown string // why it hasn't told the price, or "". The line then has no tiers
	Denied  bool   // that is for lack of a permission
}

// Money is a cost with its currency.
type Money struct {
	Amount   decimal.Decimal `json:"amount"`
	Currency string          `json:"currency"` // with its unit, as in "cents (USD)"
}

func (m Money) String() string { return m.Amount.Round(4).String() + " " + m.Currency }

func (p Price) money(amount decimal.Decimal) Money {
	return Money{Amount: amount, Currency: p.Currency}
}

// ErrUnclear is returned, wrapped, by a reader that can't make a Line of what the provider shows.
var ErrUnclear = errors.New("weir can't tell what the usage costs")

var one = decimal.NewFromInt(1)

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
