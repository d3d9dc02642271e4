package unbilled

import (
	"encoding/json"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/units"
)

// Quantity is an amount of one meter, as far as weir knows it.
type Quantity struct {
	Amount  decimal.Decimal `json:"amount"`  // would be billed
	Refund  decimal.Decimal `json:"refund"`  // would be taken off a bill; never negative
	Unknown bool            `json:"unknown"` // there may be more
}

// QuantityOf reads a decimal number. A negative one is a refund, and anything else, such as "", is unknown.
func QuantityOf(number string) Quantity {
	amount, err := decimal.NewFromString(number)
	if err != nil {
		return Quantity{Unknown: true}
	}
	if amount.IsNegative() {
		return Quantity{Refund: amount.Neg()}
	}
	return Quantity{Amount: amount}
}

// Plus returns the sum of two quantities.
func (q Quantity) Plus(other Quantity) Quantity {
	return Quantity{
		Amount:  q.Amount.Add(other.Amount),
		Refund:  q.Refund.Add(other.Refund),
		Unknown: q.Unknown || other.Unknown,
	}
}

func (q Quantity) size() decimal.Decimal { return q.Amount.Add(q.Refund) }

// HasNumber reports whether any of the quantity is known.
func (q Quantity) HasNumber() bool { return !q.Unknown || !q.size().IsZero() }

// Net returns the known amount less the refund, or "" if nothing is known.
func (q Quantity) Net() string {
	if !q.HasNumber() {
		return ""
	}
	return q.Amount.Sub(q.Refund).String()
}

// String writes the quantity for a table, as in "1,200", "at least 1,200", "a refund of 40" or "unknown".
func (q Quantity) String() string {
	if !q.HasNumber() {
		return "unknown"
	}
	words := units.Thousands(q.Amount.String())
	if !q.Refund.IsZero() {
		refund := "a refund of " + units.Thousands(q.Refund.String())
		if q.Amount.IsZero() {
			words = refund
		} else {
			words += " and " + refund
		}
	}
	if q.Unknown {
		return "at least " + words
	}
	return words
}

// Of writes the quantity of a meter for a sentence. The meter is "" if it isn't known.
func (q Quantity) Of(meter string) string {
	if !q.Amount.IsZero() && !q.Refund.IsZero() {
		return Quantity{Amount: q.Amount, Unknown: q.Unknown}.Of(meter) + " (and " + Quantity{Refund: q.Refund}.String() + ")"
	}
	words := q.String()
	if !q.HasNumber() {
		words = "an unknown amount"
	}
	if meter == "" {
		return words + " of usage"
	}
	if q.HasNumber() && q.Refund.IsZero() {
		return words + " `" + meter + "`"
	}
	return words + " of `" + meter + "`"
}

// MarshalJSON implements json.Marshaler. Amount and refund are null if nothing is known.
func (q Quantity) MarshalJSON() ([]byte, error) {
	if !q.HasNumber() {
		return []byte(`{"amount": null, "refund": null, "unknown": true}`), nil
	}
	type fields Quantity
	return json.Marshal(fields(q))
}
