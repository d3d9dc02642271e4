package rehearsal

import (
	"fmt"
	"maps"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Line is what a provider would bill a customer on one of its meters.
type Line struct {
	Customer string          `json:"customer"`
	Meter    string          `json:"meter"` // the event name
	Quantity decimal.Decimal `json:"quantity"`
	Lane     string          `json:"lane"`
	Shares   []Share         `json:"by_dimensions"`

	formula ledger.Formula
	events  []event
}

// Share is the part of a Line that has exactly some dimensions.
type Share struct {
	Dimensions Dimensions      `json:"dimensions"`
	Quantity   decimal.Decimal `json:"quantity"`
}

// Dimensions are those that the provider gets with an event.
type Dimensions map[string]string

// String returns them as in "model=large, region=eu".
func (d Dimensions) String() string {
	var pairs []string
	for key, value := range sorted.Map(d) {
		pairs = append(pairs, key+"="+value)
	}
	return strings.Join(pairs, ", ")
}

type event struct {
	ledger.Event
	dimensions Dimensions
}

// dimensionsOf returns those of an item that its lane can read.
func dimensionsOf(text []byte) Dimensions {
	fields, _ := payload.Parse(text)
	usage, _ := fields.Usage()
	return usage.Dimensions
}

// addUp sets Quantity and Shares.
func (l *Line) addUp() {
	l.Quantity = l.QuantityWith(nil)
	combinations := map[string]Dimensions{}
	for _, e := range l.events {
		combinations[fmt.Sprintf("%q", map[string]string(e.dimensions))] = e.dimensions
	}
	for _, dimensions := range sorted.Map(combinations) {
		share := Share{Dimensions: Dimensions{}}
		maps.Copy(share.Dimensions, dimensions)
		share.Quantity = l.quantityOf(func(has Dimensions) bool { return maps.Equal(has, dimensions) })
		l.Shares = append(l.Shares, share)
	}
}

// QuantityWith returns the quantity of the events that have some dimensions, whatever others they have. The value ""
// selects the events that lack a dimension.
func (l *Line) QuantityWith(dimensions Dimensions) decimal.Decimal {
	return l.quantityOf(func(has Dimensions) bool {
		for key, value := range dimensions {
			if has[key] != value {
				return false
			}
		}
		return true
	})
}

func (l *Line) quantityOf(selects func(Dimensions) bool) decimal.Decimal {
	var total ledger.Total
	for _, e := range l.events {
		if selects(e.dimensions) {
			total.Add(e.Event)
		}
	}
	if total.Empty() {
		return decimal.Zero
	}
	return total.Numbers(l.formula)[0]
}
