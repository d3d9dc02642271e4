package invoicing

import (
	"time"

	"github.com/shopspring/decimal"
)

// Price is a recurring price, or without an Interval that of one invoice item. Only Deleted ever changes.
type Price struct {
	ID, Product, Currency string
	Meter                 string // its id; "" if the price is licensed
	Interval              Interval
	Unit                  decimal.Decimal // in cents; unused with tiers
	TiersMode             string          // graduated, volume or ""
	Tiers                 []Tier
	DivideBy              int64 // transform_quantity; 0 for none
	RoundUp               bool
	Metadata              map[string]string
	Created               time.Time
	Deleted               bool // it can't be read or subscribed to, but its subscribers are still invoiced
}

// Tier is a step of a tiered price.
type Tier struct {
	UpTo       int64 // 0 for the last one
	Unit, Flat decimal.Decimal
}

// Interval is the length of a period.
type Interval struct {
	Unit  string // day, week, month or year
	Count int
}

// add returns the time n intervals after anchor. A month that lacks the anchor's day uses its last day.
func (i Interval) add(anchor time.Time, n int) time.Time {
	n *= i.Count
	switch i.Unit {
	case "day":
		return anchor.AddDate(0, 0, n)
	case "week":
		return anchor.AddDate(0, 0, 7*n)
	case "year":
		n *= 12
	}
	first := anchor.AddDate(0, n, 1-anchor.Day())
	return first.AddDate(0, 0, min(anchor.Day(), first.AddDate(0, 1, -1).Day())-1)
}

// after returns the first bound of a period that is later than t.
func (i Interval) after(anchor, t time.Time) time.Time {
	for n := 0; ; n++ {
		if bound := i.add(anchor, n); bound.After(t) {
			return bound
		}
	}
}

func (p *Price) free() bool { return p.Tiers == nil && p.Unit.IsZero() }

// share is the part of a quantity that one line shows, and its amount in cents.
type share struct{ quantity, amount decimal.Decimal }

// split prices a quantity: one share for each tier that it reaches, and one of quantity 0 for each flat fee.
func (p *Price) split(quantity decimal.Decimal, showTransformed bool) []share {
	if p.Tiers == nil {
		priced := quantity
		if p.DivideBy > 0 {
			if priced = quantity.Div(decimal.NewFromInt(p.DivideBy)); p.RoundUp {
				priced = priced.Ceil()
			}
			priced = priced.Floor()
		}
		if showTransformed {
			quantity = priced
		}
		return []share{{quantity, priced.Mul(p.Unit)}}
	}
	var shares []share
	below := decimal.Zero
	for _, t := range p.Tiers {
		top := decimal.NewFromInt(t.UpTo)
		last := t.UpTo == 0 || quantity.LessThanOrEqual(top)
		if p.TiersMode == "volume" && !last {
			continue
		}
		if last {
			top = quantity
		}
		shares = append(shares, share{top.Sub(below), top.Sub(below).Mul(t.Unit)})
		if !t.Flat.IsZero() {
			shares = append(shares, share{decimal.Zero, t.Flat})
		}
		if below = top; last {
			break
		}
	}
	return shares
}

func (p *Price) cost(quantity decimal.Decimal) (cents decimal.Decimal) {
	for _, s := range p.split(quantity, false) {
		cents = cents.Add(s.amount)
	}
	return cents
}
