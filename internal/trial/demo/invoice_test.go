package demo

import (
	"slices"
	"testing"
)

// The demo fails unless rows, invoice and weir agree for every customer.
func TestLinesMustEqualTheRows(t *testing.T) {
	equal := Line{Rows: "7.25", Invoiced: "7.25", Expected: "7.25", Status: "equal"}
	others := slices.Repeat(Lines{equal}, usageCustomers-1)
	if err := append(others, equal).Err(); err != nil {
		t.Error(err)
	}
	for name, last := range map[string]Lines{
		"no invoice":              nil,
		"weir and Stripe are off": {{Rows: "7.25", Invoiced: "7", Expected: "7", Status: "equal"}},
		"the invoice lacks usage": {{Rows: "7.25", Invoiced: "7", Expected: "7.25", Status: "differs"}},
		"weir hasn't compared it": {{Rows: "7.25", Invoiced: "7.25", Status: "not_compared"}},
	} {
		if slices.Concat(others, last).Err() == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
