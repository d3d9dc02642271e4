package payload

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

// Value returns the usage in a payload, a JSON number or a string that contains one. It returns exactly the same number
// as a plain decimal, without exponent or trailing zeros.
func (f Fields) Value() (string, *Problem) {
	raw := f.Get("value")
	if raw == nil {
		return "", f.lacks("value", "missing")
	}
	if digits, is := wholeNumber(raw); is {
		return digits, nil
	}
	var literal json.Number // accepts both forms, a string only if it is a JSON number
	if err := json.Unmarshal(raw, &literal); err != nil || literal == "" {
		return "", Problemf("invalid_value", "value is not a number: %s", Clip(raw))
	}
	tooLong := func() *Problem {
		return Problemf("invalid_value", "value has more than %d digits or %d decimals: %s: round it", maxDigits, maxDecimals, Clip(raw))
	}
	d, ok := ParseDecimal(string(literal))
	if !ok {
		return "", tooLong()
	}
	plain := d.String()
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(plain, "-"), ".")
	if len(fraction) > maxDecimals || len(strings.TrimLeft(whole+fraction, "0")) > maxDigits {
		return "", tooLong()
	}
	return plain, nil
}

// wholeNumber returns the digits of a value such as 120 or "120", which need no conversion.
func wholeNumber(raw json.RawMessage) (string, bool) {
	digits := string(raw)
	if strings.HasPrefix(digits, `"`) {
		digits, _ = unquote(raw)
	}
	return digits, digits != "" && digits[0] != '0' && len(digits) <= maxDigits && strings.TrimLeft(digits, "0123456789") == ""
}

const (
	maxDigits   = 15 // before and after the point together; Stripe refuses more
	maxDecimals = 12 // as many as an invoice's quantity has

	// maxLiteral limits the length of a number, and so the work of reading it. Longer ones have too many digits or
	// needless zeros.
	maxLiteral = 64
)

// ParseDecimal reads a number. It returns false if that fails, or if the number would be expensive to calculate with:
// 1e999999999 is short, but adding to it makes a billion digits.
func ParseDecimal(literal string) (decimal.Decimal, bool) {
	if len(literal) > maxLiteral {
		return decimal.Zero, false
	}
	d, err := decimal.NewFromString(literal)
	switch {
	case err != nil:
		return decimal.Zero, false
	case d.IsZero():
		return decimal.Zero, true
	}
	return d, d.Exponent() <= maxLiteral && d.Exponent() >= -2*maxLiteral
}

// GuessTime returns the time that an invalid field probably means, in RFC 3339, or nil. It assumes UTC if there is no
// zone, and converts milliseconds and smaller units. A person must confirm the guess.
func (f Fields) GuessTime(name string) any {
	var number float64
	if json.Unmarshal(f.Get(name), &number) == nil {
		n := int64(number)
		for n > LastSecond {
			n /= 1000
		}
		if n < 0 {
			return nil
		}
		return time.Unix(n, 0).UTC().Format(time.RFC3339)
	}
	var s string
	if json.Unmarshal(f.Get(name), &s) != nil {
		return nil
	}
	s = strings.Replace(strings.TrimSpace(s), " ", "T", 1)
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05Z0700"} {
		if t, err := time.Parse(layout, s); err == nil && t.Unix() >= 0 {
			return t.UTC().Format(time.RFC3339)
		}
	}
	return nil
}

// GuessValue returns a value with too many digits, rounded to what Stripe takes, or nil if it is no number.
func (f Fields) GuessValue() any {
	var literal json.Number
	if json.Unmarshal(f.Get("value"), &literal) != nil {
		return nil
	}
	d, ok := ParseDecimal(string(literal))
	if !ok {
		return nil
	}
	whole := len(strings.TrimLeft(d.Abs().Truncate(0).String(), "0"))
	if whole > maxDigits {
		return nil
	}
	return d.Round(int32(min(maxDecimals, maxDigits-whole))).String()
}
