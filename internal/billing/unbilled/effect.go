package unbilled

import "github.com/weir-relay/weir/internal/delivery/action"

// PartOf returns some rows' usage of a meter. amount is a decimal number, or "" if it isn't known.
func PartOf(meter, tenant, amount string, rows int64) Part {
	return Part{Meter: meter, Tenant: tenant, Quantity: QuantityOf(amount), Rows: rows}
}

// Effect returns the record of an action that has settled some usage. outcome is a word such as "billed".
func Effect(outcome string, parts []Part) action.Effect {
	usage := Add(parts)
	effect := action.Effect{Outcome: outcome, Usage: usage.Whose()}
	for _, sum := range usage {
		effect.Count += sum.Rows
	}
	return effect
}
