package emit

import (
	"testing"
	"time"

	"github.com/shopspring/decimal"
)

// An item has 15 digits at most, of which 12 may be decimals, and is never rounded up.
func TestItemValue(t *testing.T) {
	for change, want := range map[string]string{
		"5":                   "5",
		"0.0000000000019":     "0.000000000001",
		"-0.0000000000009":    "0",
		"1234.56789012345678": "1234.56789012345",
		"-999999999999999.9":  "-999999999999999",
	} {
		w := dueWindow{change: decimal.NewNullDecimal(decimal.RequireFromString(change))}
		if got := w.itemValue().String(); got != want {
			t.Errorf("%s: want %s, got %s", change, want, got)
		}
	}
}

// An item's timestamp lies on its invoice line, however the provider rounds the line's edges.
func TestStamp(t *testing.T) {
	clock := func(text string) time.Time {
		parsed, err := time.Parse(time.DateTime, "2026-03-10 "+text)
		if err != nil {
			t.Fatal(err)
		}
		return parsed
	}
	line := span{begins: clock("08:00:07"), ends: clock("09:30:07")}
	short := span{begins: clock("09:30:02"), ends: clock("09:30:07")}
	for name, c := range map[string]struct {
		dating dating
		want   string
	}{
		"in the middle":         {dating{line: line, usedAt: clock("09:00:00.9")}, "09:00:00"},
		"at the first edge":     {dating{line: line, usedAt: clock("08:00:07")}, "08:00:08"},
		"in the edge's minute":  {dating{line: line, usedAt: clock("09:30:03")}, "09:29:59"},
		"on a very short line":  {dating{line: short, usedAt: clock("09:30:03")}, "09:30:03"},
		"a level near the end":  {dating{line: line, usedAt: clock("09:30:03"), isLevel: true}, "09:29:00"},
		"a level after another": {dating{line: line, usedAt: clock("09:00:00"), isLevel: true, previousAt: clock("09:10:00")}, "09:10:01"},
	} {
		if got := c.dating.stamp().Format(time.TimeOnly); got != c.want {
			t.Errorf("%s: want %s, got %s", name, c.want, got)
		}
	}
}
