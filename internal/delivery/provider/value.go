package provider

import "github.com/shopspring/decimal"

// Each provider takes values of 15 digits, of which 12 may be decimals.
const (
	ValueDigits   = 15
	ValueDecimals = 12
)

// EventValue returns as much of an amount as one event can bill. It cuts off only decimals.
func EventValue(amount decimal.Decimal) decimal.Decimal {
	wholeDigits := len(amount.Abs().Truncate(0).String())
	decimals := max(0, min(ValueDecimals, ValueDigits-wholeDigits))
	return amount.Truncate(int32(decimals))
}
