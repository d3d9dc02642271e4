package settle

import "github.com/shopspring/decimal"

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
