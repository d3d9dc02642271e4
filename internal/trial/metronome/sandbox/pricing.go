package sandbox

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

// Product is what a line item bills: the usage of a metric.
type Product struct {
	Name       string      `json:"name"`
	Metric     string      `json:"billable_metric_id"`
	Conversion *Conversion `json:"quantity_conversion"`
	Rounding   *Rounding   `json:"quantity_rounding"`
	// Each value of these properties gets line items of its own. All have the same price.
	PricingGroup      []string `json:"pricing_group_key,omitempty"`
	PresentationGroup []string `json:"presentation_group_key,omitempty"`
}

// Conversion changes the unit of a product.
type Conversion struct {
	Factor    float64 `json:"conversion_factor"`
	Operation string  `json:"operation"` // MULTIPLY or DIVIDE
}

// Rounding rounds the converted quantity of each group and rate.
type Rounding struct {
	Places int32  `json:"decimal_places"`
	Method string `json:"rounding_method"` // ROUND_UP, ROUND_DOWN or ROUND_HALF_UP
}

// quantity returns usage in the product's unit.
func (p Product) quantity(usage decimal.Decimal) decimal.Decimal {
	if c := p.Conversion; c != nil && strings.EqualFold(c.Operation, "DIVIDE") {
		usage = usage.DivRound(decimal.NewFromFloat(c.Factor), 30)
	} else if c != nil {
		usage = usage.Mul(decimal.NewFromFloat(c.Factor))
	}
	switch r := p.Rounding; {
	case r == nil:
		return usage
	case strings.EqualFold(r.Method, "ROUND_UP"):
		return usage.RoundCeil(r.Places)
	case strings.EqualFold(r.Method, "ROUND_DOWN"):
		return usage.RoundFloor(r.Places)
	}
	return usage.Round(p.Rounding.Places)
}

// Rate is a product's price on a rate card. It holds until the product's next rate begins.
type Rate struct {
	Card     string    `json:"rate_card_id"`
	Product  string    `json:"product_id"`
	From     time.Time `json:"starting_at"`
	Entitled bool      `json:"entitled"` // false: the product isn't billed
	Price    float64   `json:"price"`    // in cents, unless there are Tiers
	Tiers    []Tier    `json:"tiers"`
}

// Tier is the price of the next Size units. The last one has no Size.
type Tier struct {
	Size  float64 `json:"size"`
	Price float64 `json:"price"`
}

// AddProduct adds a product, and returns its id.
func (s *Sandbox) AddProduct(p Product) string {
	b := s.book()
	defer b.Unlock()
	b.products = append(b.products, p)
	return UUID("product", len(b.products)-1)
}

// AddRate adds a rate. Any text is a rate card.
func (s *Sandbox) AddRate(r Rate) {
	b := s.book()
	defer b.Unlock()
	b.rates = append(b.rates, r)
	slices.SortStableFunc(b.rates, func(a, b Rate) int { return a.From.Compare(b.From) })
}

func (s *Sandbox) createProduct(r *http.Request) (any, error) {
	var in struct {
		Product
		Type string `json:"type"`
	}
	switch err := Decode(r, &in); {
	case err != nil:
		return nil, err
	case in.Type != "USAGE" || !slices.ContainsFunc(s.Metrics(), func(m Metric) bool { return m.ID == in.Metric }):
		return nil, errors.New("need the type USAGE, and the id of a billable metric")
	case in.Conversion != nil && in.Conversion.Factor <= 0, in.Rounding != nil && (in.Rounding.Places < 0 || in.Rounding.Places > 20):
		return nil, errors.New("conversion_factor must be above 0, and decimal_places between 0 and 20")
	}
	return created(s.AddProduct(in.Product)), nil
}

func (s *Sandbox) listProducts(r *http.Request) (any, error) {
	b := s.book()
	defer b.Unlock()
	var all []map[string]any
	for i, p := range b.products {
		all = append(all, map[string]any{"id": UUID("product", i), "type": "USAGE", "initial": p, "current": p, "updates": []any{}})
	}
	return Page(s, r, all)
}

func (s *Sandbox) createRateCard(r *http.Request) (any, error) {
	var in struct {
		Name string `json:"name"`
	}
	err := Decode(r, &in)
	return created(UUID("rate card", in.Name, s.Requests(r.Pattern))), err
}

func (s *Sandbox) createRate(r *http.Request) (any, error) {
	var in struct {
		Rate
		Type string `json:"rate_type"`
	}
	switch err := Decode(r, &in); {
	case err != nil:
		return nil, err
	case in.Type != "FLAT" && in.Type != "TIERED" || in.Card == "" || in.Product == "" || !onTheHour(in.From):
		return nil, errors.New("need rate_card_id, product_id, the rate_type FLAT or TIERED, and starting_at on a full hour")
	}
	s.AddRate(in.Rate)
	return map[string]any{"data": in}, nil
}

// listRates returns the entitled rates that a contract has at a time.
func (s *Sandbox) listRates(r *http.Request) (any, error) {
	type selector struct {
		Product string `json:"product_id"`
	}
	var in struct {
		Customer  string     `json:"customer_id"`
		Contract  string     `json:"contract_id"`
		At        time.Time  `json:"at"`
		Selectors []selector `json:"selectors"`
	}
	in.At = s.Now()
	if err := Decode(r, &in); err != nil {
		return nil, err
	}
	b := s.book()
	defer b.Unlock()
	card := ""
	for _, c := range b.contracts {
		if c.id == in.Contract && c.Customer == in.Customer {
			card = c.Card
		}
	}
	if card == "" {
		return nil, Errorf(http.StatusNotFound, "there is no such contract")
	}
	var all []map[string]any
	for i, rate := range b.rates {
		selected := in.Selectors == nil || slices.Contains(in.Selectors, selector{Product: rate.Product})
		if rate.Card != card || !rate.Entitled || rate.From.After(in.At) || !selected {
			continue
		}
		shown := rate.show()
		later := b.rates[i+1:]
		next := slices.IndexFunc(later, func(o Rate) bool { return o.Card == card && o.Product == rate.Product })
		if next >= 0 {
			shown["ending_before"] = later[next].From
		}
		if next < 0 || later[next].From.After(in.At) {
			all = append(all, shown)
		}
	}
	return Page(s, r, all)
}

func (r Rate) show() map[string]any {
	list := map[string]any{"rate_type": "FLAT", "price": r.Price}
	if r.Tiers != nil {
		list = map[string]any{"rate_type": "TIERED", "tiers": r.Tiers}
	}
	list["credit_type"] = map[string]string{"id": UUID("usd"), "name": "USD (cents)"}
	return map[string]any{
		"rate_card_id": r.Card, "product_id": r.Product, "starting_at": r.From, "entitled": true, "list_rate": list,
	}
}

func onTheHour(t time.Time) bool { return !t.IsZero() && t.Equal(t.Truncate(time.Hour)) }

func created(id string) any { return map[string]any{"data": map[string]string{"id": id}} }
