package metering

import (
	"testing"

	"github.com/shopspring/decimal"
)

// Package decimal can read every number that scanNumber accepts, and finds the same digits.
func FuzzScanNumber(f *testing.F) {
	for _, s := range []string{"1", "-0.50", "00012", ".5", "5.", "1e3", "--1", "", "١"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		digits, whole, ok := scanNumber(s)
		if !ok {
			return
		}
		d, err := decimal.NewFromString(s)
		if err != nil {
			t.Fatalf("scanNumber takes %q, decimal doesn't: %v", s, err)
		}
		if n := d.NumDigits(); !d.IsZero() && n != digits {
			t.Errorf("%q: counted %d digits, decimal says %d", s, digits, n)
		}
		if whole && !d.IsInteger() {
			t.Errorf("%q isn't whole", s)
		}
	})
}
