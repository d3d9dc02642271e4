package v1

import (
	"cmp"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// CreateProduct serves POST /v1/products. A product only exists so that prices can name it.
func CreateProduct(c *wire.Call) *wire.Response {
	f := readFields(c)
	o := object{"object": "product", "active": true, "name": f.required("name"), "created": c.Now().Unix(), "livemode": c.World.Live}
	if refusal := f.done(); refusal != nil {
		return refusal
	}
	o["id"] = c.Books.AddProduct()
	return wire.Object(o)
}

// CreatePrice serves POST /v1/prices, for recurring prices.
func CreatePrice(c *wire.Call) *wire.Response {
	f := readFields(c)
	priced := f.has("unit_amount") || f.has("unit_amount_decimal")
	p := invoicing.Price{
		Currency: f.required("currency"), Product: f.text("product"), Meter: f.text("recurring[meter]"), Metadata: f.metadata(),
		Interval: invoicing.Interval{
			Unit: f.required("recurring[interval]", "day", "week", "month", "year"), Count: int(cmp.Or(f.number("recurring[interval_count]"), 1)),
		},
		Unit: f.cents("unit_amount", "unit_amount_decimal"), TiersMode: f.text("tiers_mode", "graduated", "volume"), Tiers: readTiers(f),
	}
	if f.has("transform_quantity") {
		p.DivideBy, p.RoundUp = f.number("transform_quantity[divide_by]"), f.required("transform_quantity[round]", "up", "down") == "up"
		if p.DivideBy == 0 || p.Tiers != nil {
			f.refuse(wire.Invalid("transform_quantity", "", "transform_quantity needs a divide_by of at least 1, and a price without tiers."))
		}
	}
	tiered, metered := f.text("billing_scheme", "per_unit", "tiered") == "tiered", f.text("recurring[usage_type]", "licensed", "metered") == "metered"
	switch named := f.text("product_data[name]") != ""; {
	case named == (p.Product != ""):
		f.refuse(wire.Invalid("product", "", "Set one of product and product_data[name]."))
	case metered != (p.Meter != ""):
		f.refuse(wire.Invalid("recurring[meter]", "", "A price needs a meter if its usage_type is metered, and only then."))
	case tiered != (p.Tiers != nil) || tiered != (p.TiersMode != "") || tiered == priced:
		f.refuse(wire.Invalid("billing_scheme", "", "A tiered price needs tiers and tiers_mode; any other needs a unit_amount instead."))
	case p.Interval.Count > map[string]int{"day": 1095, "week": 156, "month": 36, "year": 3}[p.Interval.Unit]:
		f.refuse(wire.Invalid("recurring[interval_count]", "", "An interval can be at most three years long."))
	}
	if refusal := f.done(); refusal != nil {
		return refusal
	}
	made, problem := c.Books.AddPrice(p)
	if problem != nil {
		return wire.Problem(problem)
	}
	return wire.Object(showPrice(c, made))
}

func readTiers(f *fields) (tiers []invoicing.Tier) {
	for i := 0; f.has(indexed("tiers", i)); i++ {
		at := indexed("tiers", i)
		t := invoicing.Tier{Unit: f.cents(at+"[unit_amount]", at+"[unit_amount_decimal]"), Flat: f.cents(at+"[flat_amount]", at+"[flat_amount_decimal]")}
		if !f.has(indexed("tiers", i+1)) {
			f.required(at+"[up_to]", "inf")
		} else if t.UpTo = f.number(at + "[up_to]"); t.UpTo == 0 || i > 0 && t.UpTo <= tiers[i-1].UpTo {
			f.refuse(wire.Invalid(at+"[up_to]", "", "The up_to of each tier must be greater than that of the tier before."))
		}
		tiers = append(tiers, t)
	}
	return tiers
}

// GetPrice serves GET /v1/prices/{id}.
func GetPrice(c *wire.Call) *wire.Response {
	p, missing := c.Books.Price(c.Request.PathValue("id"))
	if refusal := cmp.Or(wire.Problem(missing), readFields(c).expandable("tiers").done()); refusal != nil {
		return refusal
	}
	o := showPrice(c, p)
	if p.Tiers != nil && expands(c, "tiers") {
		var tiers []object
		for _, t := range p.Tiers {
			tiers = append(tiers, object{
				"up_to": orNull(t.UpTo), "unit_amount": whole(t.Unit), "unit_amount_decimal": t.Unit.String(),
				"flat_amount": whole(t.Flat), "flat_amount_decimal": t.Flat.String(),
			})
		}
		o["tiers"] = tiers
	}
	return wire.Object(o)
}

// ListPrices serves GET /v1/prices, newest first.
func ListPrices(c *wire.Call) *wire.Response {
	f := readFields(c)
	product, meter := f.text("product"), f.text("recurring[meter]")
	var all []object
	for _, p := range slices.Backward(c.Books.Prices) {
		if is(product, p.Product) && is(meter, p.Meter) && !p.Deleted && p.Interval.Unit != "" {
			all = append(all, showPrice(c, p))
		}
	}
	return listOf(f, "/v1/prices", all)
}
