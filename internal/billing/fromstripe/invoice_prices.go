package fromstripe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"
	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// invoiceLag is how long after its period an invoice may be created.
const invoiceLag = 2 * time.Hour

// rated is a price in one currency.
type rated struct {
	settle.Price
	product string
}

// OwnLine tells package invoice how usage of a term was priced: on a line, or if that has no invoice, on none.
func (r *invoices) OwnLine(ctx context.Context, l *feeds.Line, t settle.Term, b *feeds.Budget) (settle.Line, error) {
	if l.Invoice == "" {
		return r.missingLine(ctx, t, b)
	}
	in, err := r.invoice(ctx, b, l.Invoice)
	if err != nil {
		return settle.Line{}, err
	}
	price, err := r.rated(ctx, b, t, in.Currency)
	if err != nil {
		return settle.Line{}, err
	}
	own := settle.Line{Price: price.Price, Quantity: l.Quantity, Balance: in.uncollected()}
	var ids []string
	var charged, unpaid int64
	for _, raw := range in.Lines.Data {
		if raw.Pricing.Details.Price != l.Price || !minute(raw.Period.End).Equal(l.End) || raw.Amount < 0 {
			continue
		}
		ids = append(ids, raw.discounts(in)...)
		charged += raw.Amount
		unpaid += raw.Amount
		for _, credit := range raw.Credits {
			unpaid -= credit.Amount
		}
	}
	if unpaid <= 0 {
		own.Balance = cmp.Or(own.Balance, in.granted())
	}
	if !price.explains(l, charged) {
		return own, fmt.Errorf("%w: the line's amount doesn't follow from its price", settle.ErrUnclear)
	}
	known := coupons{}
	if err := r.readCoupons(ctx, b, in, known); err != nil {
		return own, err
	}
	return known.discount(own, price.product, ids)
}

// explains reports whether a line's amount is what its quantity costs, apart from rounding and a hidden fraction.
func (p rated) explains(l *feeds.Line, cents int64) bool {
	shown := p.Cost(l.Quantity)
	next := p.Cost(l.Quantity.Add(decimal.NewFromInt(1)))
	rounding := decimal.NewFromInt(int64(len(p.Tiers)))
	return decimal.NewFromInt(cents).Sub(shown).Abs().LessThanOrEqual(next.Sub(shown).Abs().Add(rounding))
}

// missingLine prices a term that no invoice has billed. It gets the discounts that it had, and those of the invoices
// that could have billed it.
func (r *invoices) missingLine(ctx context.Context, t settle.Term, b *feeds.Budget) (own settle.Line, err error) {
	s, err := r.discounted(ctx, b, t.Subscription)
	if err != nil {
		return own, err
	}
	known := coupons{}
	current := s.Discounts
	it := itemOf(s, t.Meter, t.Item)
	if it != nil {
		current = slices.Concat(current, it.Discounts)
	}
	ids := slices.Clone(t.Discounts)
	if t.Price == "" && it != nil {
		t.Price = it.Price.ID
		ids = idsOf(current)
	}
	price, err := r.rated(ctx, b, t, string(s.Currency))
	if err != nil {
		return own, err
	}
	own.Price = price.Price
	if !t.PeriodEnd.IsZero() {
		query := url.Values{
			"subscription": {s.ID}, "created[gte]": {evidence.QueryTime(t.Start)}, "created[lte]": {evidence.QueryTime(t.PeriodEnd.Add(invoiceLag))},
		}
		err = r.each(ctx, b, query, func(in *invoiceJSON) error {
			if in.Created >= t.End.Unix() && (in.PeriodStart < t.End.Unix() || in.Created == t.End.Unix()) {
				ids = append(ids, idsOf(in.Discounts)...)
				own.Balance = cmp.Or(own.Balance, in.uncollected(), in.granted())
			}
			return r.readCoupons(ctx, b, in, known)
		})
	}
	if err != nil {
		return own, err
	}
	known.add(current, nil)
	return known.discount(own, price.product, ids)
}

// OpenLine tells package invoice how usage would be priced now, without the line's quantity. It sets t.Price.
func (r *invoices) OpenLine(ctx context.Context, customer string, t *settle.Term, b *feeds.Budget,
) (open settle.Line, err error) {
	s, err := r.discounted(ctx, b, t.Subscription)
	if err != nil {
		return open, err
	}
	it := itemOf(s, t.Meter, t.Item)
	if it == nil {
		return open, feeds.ErrChanged
	}
	t.Price = it.Price.ID
	price, err := r.rated(ctx, b, *t, string(s.Currency))
	if err != nil {
		return open, err
	}
	open.Price = price.Price
	discounts := slices.Concat(s.Discounts, it.Discounts)
	if len(s.Discounts) == 0 && r.inheriting[customer] {
		var c sdk.Customer
		path := sdk.FormatURLPath("/v1/customers/%s", customer)
		err := r.get(ctx, b, "customer_read", path, expand("discount.coupon.applies_to"), &c)
		if err != nil && !unavailable(err) { // without a discount, the bound is only stricter
			return open, err
		}
		discounts = append(discounts, c.Discount)
	}
	for _, d := range discounts {
		if d == nil || d.Coupon == nil || !applies(d.Coupon, price.product) {
			continue
		}
		open.MostOff = compound(open.MostOff, d.Coupon)
		open.Allowance = open.Allowance.Add(decimal.NewFromInt(d.Coupon.AmountOff))
		// Another invoice may use up a coupon that applies once.
		if d.Coupon.Duration == sdk.CouponDurationForever || second(d.End).After(t.PeriodEnd.Add(invoiceLag)) {
			open.Off = compound(open.Off, d.Coupon)
		}
	}
	return open, nil
}

// itemOf returns the item of a meter that has an id, or for "" the first.
func itemOf(s *sdk.Subscription, meterID, id string) *sdk.SubscriptionItem {
	if s.Items == nil {
		return nil
	}
	for _, it := range s.Items.Data {
		if it.Price != nil && it.Price.Recurring != nil && it.Price.Recurring.Meter == meterID && settle.MayMatch(it.ID, id) {
			return it
		}
	}
	return nil
}

// rated reads a term's price with its tiers, in one of its currencies.
func (r *invoices) rated(ctx context.Context, b *feeds.Budget, t settle.Term, currency string) (rated, error) {
	key := t.Price + "/" + currency
	if known, has := r.rates[key]; has {
		return known, nil
	}
	unclear := fmt.Errorf("%w: Stripe doesn't show the rates of the price %q", settle.ErrUnclear, t.Price)
	if t.Price == "" {
		return rated{}, unclear
	}
	p := &sdk.Price{}
	path := sdk.FormatURLPath("/v1/prices/%s", t.Price)
	err := r.get(ctx, b, "plan_read", path, expand("tiers"), p)
	if api.Unknown(err) || p.Deleted {
		p, err = r.deletedPrice(ctx, b, &feeds.Line{Subscription: t.Subscription, Price: t.Price})
	} else if err == nil && string(p.Currency) != currency {
		err = r.get(ctx, b, "plan_read", path, expand("currency_options", "currency_options."+currency+".tiers"), p)
	}
	if errors.Is(err, errDeletedPrice) {
		return rated{}, unclear
	} else if err != nil {
		return rated{}, err
	}
	price := rated{Price: priceOf(p, currency)}
	if price.Tiers == nil || p.Product == nil {
		return price, unclear
	}
	price.product = p.Product.ID
	r.rates[key] = price
	return price, nil
}

// priceOf returns a price without tiers if it doesn't understand it.
func priceOf(p *sdk.Price, currency string) settle.Price {
	amounts := p.CurrencyOptions[currency]
	if string(p.Currency) == currency {
		amounts = &sdk.PriceCurrencyOptions{UnitAmountDecimal: p.UnitAmountDecimal}
		amounts.TaxBehavior = sdk.PriceCurrencyOptionsTaxBehavior(p.TaxBehavior)
		for _, t := range p.Tiers {
			amounts.Tiers = append(amounts.Tiers, (*sdk.PriceCurrencyOptionsTier)(t))
		}
	}
	price := settle.Price{Currency: unitOf(currency), Volume: p.TiersMode == sdk.PriceTiersModeVolume}
	switch {
	case amounts == nil:
		return price
	case p.BillingScheme == sdk.PriceBillingSchemePerUnit:
		price.Tiers = []settle.Tier{{Unit: decimal.NewFromFloat(amounts.UnitAmountDecimal)}}
	case price.Volume, p.TiersMode == sdk.PriceTiersModeGraduated:
		for _, t := range amounts.Tiers {
			price.Tiers = append(price.Tiers, settle.Tier{
				UpTo: decimal.NewFromInt(t.UpTo),
				Unit: decimal.NewFromFloat(t.UnitAmountDecimal),
				Flat: decimal.NewFromFloat(t.FlatAmountDecimal),
			})
		}
	}
	if t := p.TransformQuantity; t != nil {
		price.Pack = decimal.NewFromInt(t.DivideBy)
		price.RoundUp = t.Round == sdk.PriceTransformQuantityRoundUp
	}
	if amounts.TaxBehavior == sdk.PriceCurrencyOptionsTaxBehaviorInclusive {
		price.Currency += " with tax"
	}
	return price
}

// unitOf names the unit in which Stripe gives a currency's amounts.
func unitOf(currency string) string {
	if currency == "usd" || currency == "eur" {
		return "cents (" + strings.ToUpper(currency) + ")"
	}
	return "minor units (" + strings.ToUpper(currency) + ")"
}
