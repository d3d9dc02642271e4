package invoicing

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Coupon takes a percentage or an amount off invoices.
type Coupon struct {
	ID       string
	Percent  decimal.Decimal
	Amount   int64    // in cents; 0 with Percent
	Duration string   // once, repeating or forever
	Months   int      // if it is repeating
	Products []string // to which it applies; nil for all
}

// Discount is a subscription's use of a coupon.
type Discount struct {
	ID         string
	Coupon     *Coupon
	Start, End time.Time // End is zero unless the coupon is repeating
}

// AddCoupon creates a coupon.
func (b *Books) AddCoupon(c Coupon) *Coupon {
	c.ID = newID("coupon")
	b.coupons = append(b.coupons, &c)
	return &c
}

// Coupon returns a coupon.
func (b *Books) Coupon(id string) (*Coupon, *metering.Problem) {
	return find(b.coupons, "coupon", id, func(c *Coupon) bool { return c.ID == id })
}

func (b *Books) redeem(coupons []*Coupon) (all []Discount) {
	for _, c := range coupons {
		d := Discount{ID: newID("di"), Coupon: c, Start: b.now}
		if c.Duration == "repeating" {
			d.End = Interval{Unit: "month", Count: c.Months}.add(b.now, 1)
		}
		all = append(all, d)
	}
	return all
}

// useDiscounts returns the discounts of an invoice that is made now, and removes those that are used up.
func (b *Books) useDiscounts(s *Subscription) []Discount {
	ended := func(d Discount) bool { return !d.End.IsZero() && !d.End.After(b.now) }
	valid := slices.DeleteFunc(slices.Clone(s.Discounts), ended)
	s.Discounts = slices.DeleteFunc(slices.Clone(valid), func(d Discount) bool { return d.Coupon.Duration == "once" })
	return valid
}

// Discounted returns the cents that each discount takes off each line. An amount goes to the first lines.
func (in *Invoice) Discounted() (byLine [][]int64) {
	used := make([]int64, len(in.Discounts))
	for _, l := range in.Lines {
		taken := make([]int64, len(in.Discounts))
		left := l.Amount
		for i, d := range in.Discounts {
			c := d.Coupon
			if l.Proration || c.Products != nil && (l.Price == nil || !slices.Contains(c.Products, l.Price.Product)) {
				continue
			}
			taken[i] = decimal.NewFromInt(left).Mul(c.Percent).Shift(-2).Round(0).IntPart()
			if c.Amount > 0 {
				taken[i] = max(min(left, c.Amount-used[i]), 0)
			}
			used[i] += taken[i]
			left -= taken[i]
		}
		byLine = append(byLine, taken)
	}
	return byLine
}
