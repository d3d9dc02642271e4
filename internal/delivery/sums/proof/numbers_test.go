package proof

import (
	"testing"

	"github.com/shopspring/decimal"
)

// Numbers agree if their first 15 digits do, which is as far as Stripe's floating point is exact.
func TestSame(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		want bool
	}{
		{"0", "0", true},
		{"0", "0.000000000001", false},
		{"0.3", "0.30000000000000004", true},
		{"123456789012345", "123456789012346", false},
		{"123456789012345.1", "123456789012345", true},
		{"-0.3", "0.3", false},
		{"1e15", "1000000000000010", false},
		{"1e15", "1000000000000001", true},
		{"1e16", "10000000000000001", true},
		{"100000000000000.000000000001", "100000000000000", true},
		{"12", "12.0", true},
	} {
		a, b := decimal.RequireFromString(tt.a), decimal.RequireFromString(tt.b)
		if Same(a, b) != tt.want || Same(b, a) != tt.want {
			t.Errorf("%s and %s: got %v", tt.a, tt.b, !tt.want)
		}
	}
}
