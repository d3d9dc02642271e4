package frommetronome

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/metronome/api"
)

// product says which metric a line item bills, and in which unit.
type product struct {
	ID      string  `json:"id"`
	Type    string  `json:"type"`
	Initial state   `json:"initial"`
	Current state   `json:"current"`
	Updates []state `json:"updates"` // each has only what it changes
}

type state struct {
	From       time.Time            `json:"starting_at"`
	Metric     string               `json:"billable_metric_id"`
	Group      []string             `json:"pricing_group_key"`
	Conversion optional[conversion] `json:"quantity_conversion"`
	Rounding   optional[rounding]   `json:"quantity_rounding"`
}

type conversion struct {
	Factor    api.Number `json:"conversion_factor"`
	Operation string     `json:"operation"`
}

type rounding struct {
	Places int8   `json:"decimal_places"`
	Method string `json:"rounding_method"`
}

// optional tells null from a missing field.
type optional[T any] struct {
	value *T
	given bool
}

func (o *optional[T]) UnmarshalJSON(text []byte) error {
	o.given = true
	return json.Unmarshal(text, &o.value)
}

// update applies an update's field. Its null may mean "removed" or "unchanged", so the current state decides.
func (o *optional[T]) update(to, current optional[T]) {
	if to.value != nil || to.given && current.value == nil {
		o.value = to.value
	}
}

// at returns the state for usage of a time.
func (p *product) at(t time.Time) state {
	s := p.Initial
	for _, u := range slices.SortedStableFunc(slices.Values(p.Updates), func(a, b state) int { return a.From.Compare(b.From) }) {
		if !u.From.After(t) {
			s.Metric, s.Group = cmp.Or(u.Metric, s.Metric), slices.Concat(s.Group, u.Group)
			s.Conversion.update(u.Conversion, p.Current.Conversion)
			s.Rounding.update(u.Rounding, p.Current.Rounding)
		}
	}
	return s
}

// unit is how a product shows usage.
type unit struct {
	times, per decimal.Decimal // usage = quantity * times / per
	// Rounding may have added up to up to a quantity, or taken up to down from it.
	up, down decimal.Decimal
}

func (u unit) usage(quantity decimal.Decimal) decimal.Decimal {
	return quantity.Mul(u.times).DivRound(u.per, 24)
}

func (u unit) equal(o unit) bool {
	return u.times.Equal(o.times) && u.per.Equal(o.per) && u.up.Equal(o.up) && u.down.Equal(o.down)
}

// unit returns false if the state has a conversion or rounding that it doesn't know.
func (s state) unit() (u unit, known bool) {
	u.times, u.per = decimal.NewFromInt(1), decimal.NewFromInt(1)
	if c := s.Conversion.value; c != nil {
		switch operation := strings.ToUpper(c.Operation); {
		case operation == "DIVIDE" && c.Factor.IsPositive():
			u.times = c.Factor.Decimal
		case operation == "MULTIPLY" && c.Factor.IsPositive():
			u.per = c.Factor.Decimal
		default:
			return u, false
		}
	}
	if r := s.Rounding.value; r != nil {
		switch step := decimal.New(1, -int32(r.Places)); strings.ToUpper(r.Method) {
		case "ROUND_UP":
			u.up = step
		case "ROUND_DOWN":
			u.down = step
		case "ROUND_HALF_UP":
			u.up = step.Mul(decimal.New(5, -1))
			u.down = u.up
		default:
			return u, false
		}
	}
	return u, true
}
