package weirtest

import (
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/rehearsal"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// Billed counts all committed usage, and returns a customer's quantity over all billing periods. customer and meter are
// the provider's: its id and the event name. The test fails if any usage can't be billed, such as that of an unknown
// tenant or meter.
func (d *Database) Billed(customer, meter string) decimal.Decimal {
	d.t.Helper()
	return d.BilledWith(customer, meter, nil)
}

// BilledWith is Billed for the usage that has some dimensions, whatever others it has. The value "" selects the usage
// that lacks a dimension. Raw usage has only the dimensions that its meter lists, since the provider gets no others.
func (d *Database) BilledWith(customer, meter string, dimensions map[string]string) decimal.Decimal {
	d.t.Helper()
	return total(d.check().Lines, customer, meter, dimensions)
}

// AssertBilled fails the test unless Billed returns want: a number of any type, or a string such as "12.5".
//
// So that a misspelt meter can't pass with 0, it also fails for a meter that neither the configuration nor any item
// names. If the configuration names no meters at all, any name may be right, and none is refused.
func (d *Database) AssertBilled(customer, meter string, want any) {
	d.t.Helper()
	d.AssertBilledWith(customer, meter, nil, want)
}

// AssertBilledWith is AssertBilled for the result of BilledWith. It also fails for a dimension that neither the meter's
// settings nor any of its items name.
func (d *Database) AssertBilledWith(customer, meter string, dimensions map[string]string, want any) {
	d.t.Helper()
	quantity, err := decimal.NewFromString(fmt.Sprint(want))
	must(d.t, err)
	lines := slices.DeleteFunc(d.check().Lines, func(line rehearsal.Line) bool { return line.Meter != meter })
	configured := rehearsal.EventNames(d.db.Settings)
	if len(configured) > 0 && !slices.Contains(configured, meter) && len(lines) == 0 {
		d.t.Errorf("weirtest: no meter has the event name %q: use one of %q; "+
			"for a meter that only your own items name, check the result of Billed instead", meter, configured)
		return
	}
	known := d.dimensionsOf(meter, lines)
	for key := range sorted.Map(dimensions) {
		if !known[key] {
			d.t.Errorf("weirtest: the meter %s has no dimension %q: correct the name, or add it to the meter's dimensions "+
				"in the settings; for a dimension that only your own items name, check the result of BilledWith instead", meter, key)
			return
		}
	}
	if got := total(lines, customer, meter, dimensions); !got.Equal(quantity) {
		if len(dimensions) > 0 {
			meter += " with " + rehearsal.Dimensions(dimensions).String()
		}
		d.t.Errorf("weirtest: %s would be billed %s %s, want %s", customer, got, meter, quantity)
	}
}

// dimensionsOf returns the keys that the settings or the lines of a provider's meter name.
func (d *Database) dimensionsOf(meter string, lines []rehearsal.Line) map[string]bool {
	keys := map[string]bool{}
	for name, m := range d.db.Settings.Usage.Meters {
		if d.db.Settings.Event(name) == meter {
			for _, key := range m.Dimensions {
				keys[key] = true
			}
		}
	}
	for _, line := range lines {
		for _, share := range line.Shares {
			for key := range share.Dimensions {
				keys[key] = true
			}
		}
	}
	return keys
}

func total(lines []rehearsal.Line, customer, meter string, dimensions map[string]string) decimal.Decimal {
	quantity := decimal.Zero
	for _, line := range lines {
		if line.Customer == customer && line.Meter == meter {
			quantity = quantity.Add(line.QuantityWith(dimensions))
		}
	}
	return quantity
}
