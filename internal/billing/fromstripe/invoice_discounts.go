package fromstripe

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/shopspring/decimal"
	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// A discount can only be read by expanding it, which may need another permission. So that is only done if there is one.

func expand(paths ...string) url.Values { return url.Values{"expand[]": paths} }

// deductionJSON is what a discount or a credit grant takes off a line or an invoice.
type deductionJSON struct {
	Amount   int64         `json:"amount"`
	Type     string        `json:"type"`
	Discount *sdk.Discount `json:"discount"`
}

// coupons has the coupon of each discount, by the discount's id. AmountOff is what the latest invoice has left of it.
type coupons map[string]sdk.Coupon

// add adds the discounts that are new, less the amounts that are used.
func (all coupons) add(discounts []*sdk.Discount, used map[string]int64) {
	for _, d := range discounts {
		if _, known := all[d.ID]; !known && d.Coupon != nil {
			left := *d.Coupon
			left.AmountOff = max(left.AmountOff-used[d.ID], 0)
			all[d.ID] = left
		}
	}
}

// readCoupons adds those of an invoice.
func (r *invoices) readCoupons(ctx context.Context, b *feeds.Budget, in *invoiceJSON, all coupons) error {
	if len(in.Discounts)+len(in.Discounted) == 0 {
		return nil
	}
	var full invoiceJSON
	query := expand("discounts.coupon.applies_to", "total_discount_amounts.discount")
	if err := r.get(ctx, b, "coupon_read", sdk.FormatURLPath("/v1/invoices/%s", in.ID), query, &full); err != nil {
		return err
	}
	discounts := slices.Clone(full.Discounts)
	used := map[string]int64{}
	for _, taken := range full.Discounted {
		if taken.Discount != nil {
			discounts = append(discounts, taken.Discount)
			used[taken.Discount.ID] = taken.Amount
		}
	}
	all.add(discounts, used)
	return nil
}

// discounted returns a subscription with its coupons.
func (r *invoices) discounted(ctx context.Context, b *feeds.Budget, id string) (*sdk.Subscription, error) {
	s, err := r.subscription(ctx, b, id)
	if err != nil {
		return nil, err
	}
	discounts := slices.Clone(s.Discounts)
	if s.Items != nil {
		for _, it := range s.Items.Data {
			discounts = append(discounts, it.Discounts...)
		}
	}
	if len(discounts) == 0 {
		return s, nil
	}
	s = &sdk.Subscription{}
	query := expand("discounts.coupon.applies_to", "items.data.discounts")
	return s, r.get(ctx, b, "coupon_read", sdk.FormatURLPath("/v1/subscriptions/%s", id), query, s)
}

// discount gives a line the discounts with some ids.
func (all coupons) discount(l settle.Line, product string, ids []string) (settle.Line, error) {
	var left int64
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		c, known := all[id]
		if !known {
			return l, fmt.Errorf("%w: Stripe doesn't show the coupon of the discount %s", settle.ErrUnclear, id)
		}
		if applies(&c, product) {
			l.Off = compound(l.Off, &c)
			left += c.AmountOff
		}
	}
	if left > 0 {
		cost := l.Cost(l.Quantity)
		l.Allowance = cost.Sub(cost.Mul(l.Off)).Add(decimal.NewFromInt(left))
	}
	return l, nil
}

func applies(c *sdk.Coupon, product string) bool {
	return c.AppliesTo == nil || len(c.AppliesTo.Products) == 0 || slices.Contains(c.AppliesTo.Products, product)
}

// compound returns the share that is taken off with one more coupon.
func compound(off decimal.Decimal, c *sdk.Coupon) decimal.Decimal {
	more := decimal.NewFromFloat(c.PercentOff).Shift(-2)
	return off.Add(more).Sub(off.Mul(more))
}

func idsOf(discounts []*sdk.Discount) (ids []string) {
	for _, d := range discounts {
		if d != nil {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// discounts returns the ids of those that may apply to a line, even if it has no amount.
func (l *lineJSON) discounts(in *invoiceJSON) []string {
	all := slices.Clone(l.Discounts)
	if l.Discountable == nil || *l.Discountable {
		all = append(all, in.Discounts...)
	}
	for _, taken := range l.Discounted {
		if taken.Amount > 0 {
			all = append(all, taken.Discount)
		}
	}
	return idsOf(all)
}

// uncollected returns the settle.Line.Balance of an invoice that the customer needn't pay, or "".
func (in *invoiceJSON) uncollected() string {
	if in.Status == string(sdk.InvoiceStatusVoid) || in.Status == string(sdk.InvoiceStatusUncollectible) {
		return "an invoice that is " + in.Status
	}
	return ""
}

// granted returns the settle.Line.Balance of an invoice to which a credit grant has contributed, or "".
func (in *invoiceJSON) granted() string {
	if slices.ContainsFunc(in.Credits, func(c deductionJSON) bool { return c.Type != "discount" }) {
		return "a credit grant"
	}
	return ""
}
