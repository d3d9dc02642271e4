package v1

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// CreateCoupon serves POST /v1/coupons.
func CreateCoupon(c *wire.Call) *wire.Response {
	f := readFields(c)
	coupon := invoicing.Coupon{
		Percent:  f.cents("percent_off", "percent_off"),
		Amount:   f.number("amount_off"),
		Duration: cmp.Or(f.text("duration", "once", "repeating", "forever"), "once"),
		Months:   int(f.number("duration_in_months")),
		Products: f.list("applies_to[products]"),
	}
	switch {
	case coupon.Percent.IsZero() == (coupon.Amount == 0), coupon.Percent.GreaterThan(decimal.NewFromInt(100)):
		f.refuse(wire.Invalid("percent_off", "", "Set either amount_off, or a percent_off of at most 100."))
	case (coupon.Duration == "repeating") != (coupon.Months > 0):
		f.refuse(wire.Invalid("duration_in_months", "", "Set duration_in_months only for the duration repeating."))
	case coupon.Amount > 0:
		f.required("currency")
	}
	if refusal := f.done(); refusal != nil {
		return refusal
	}
	return wire.Object(showCoupon(c.Books.AddCoupon(coupon)))
}

// readCoupons returns nil if the request leaves the discounts as they are.
func readCoupons(c *wire.Call, f *fields) []*invoicing.Coupon {
	if !f.has("discounts") {
		return nil
	}
	f.text("discounts", "")
	coupons := []*invoicing.Coupon{}
	for i := 0; f.has(indexed("discounts", i)); i++ {
		coupon, missing := c.Books.Coupon(f.required(indexed("discounts", i) + "[coupon]"))
		f.refuse(wire.Problem(missing))
		coupons = append(coupons, coupon)
	}
	return coupons
}

func showCoupon(c *invoicing.Coupon) object {
	return object{
		"id": c.ID, "object": "coupon", "valid": true, "duration": c.Duration, "duration_in_months": orNull(c.Months),
		"percent_off": orNull(c.Percent.InexactFloat64()), "amount_off": orNull(c.Amount),
	}
}

// expandable accepts the parameter expand for some paths, and for the paths that lead to them.
func (f *fields) expandable(paths ...string) *fields {
	for _, asked := range f.list("expand") {
		if !slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path+".", asked+".") }) {
			f.refuse(wire.Problem(invoicing.Unsupported("expand", "expanding "+wire.Shorten(asked))))
		}
	}
	return f
}

func expands(c *wire.Call, path string) bool {
	below := func(asked string) bool { return strings.HasPrefix(asked+".", path+".") }
	return slices.ContainsFunc(readFields(c).list("expand"), below)
}

// showDiscounts returns ids, or objects if the request expands the path.
func showDiscounts(c *wire.Call, path, subscription string, all []invoicing.Discount) []any {
	shown := []any{}
	for _, d := range all {
		if !expands(c, path) {
			shown = append(shown, d.ID)
			continue
		}
		coupon := showCoupon(d.Coupon)
		if d.Coupon.Products != nil && expands(c, path+".coupon.applies_to") {
			coupon["applies_to"] = object{"products": d.Coupon.Products}
		}
		shown = append(shown, object{
			"id": d.ID, "object": "discount", "coupon": coupon, "subscription": subscription,
			"start": d.Start.Unix(), "end": unix(d.End),
		})
	}
	return shown
}

func showDiscounted(c *wire.Call, path string, in *invoicing.Invoice, cents []int64) []object {
	shown := []object{}
	for i, discount := range showDiscounts(c, path+".discount", in.Subscription, in.Discounts) {
		shown = append(shown, object{"amount": cents[i], "discount": discount})
	}
	return shown
}
