package verdict

import (
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
)

// Another database may have been the first, or have run alone. What it has carried is in its items, and what it has written
// off in its lines. Each comparison brings both into the first database's line, so there is no handover that could be missed.

// Shared is what a line's facts know once it was compared with the total of several databases.
type Shared struct {
	Seen  decimal.Decimal `json:"Seen"`  // what the other databases had written off then
	Taken decimal.Decimal `json:"Taken"` // the part of written_off that wasn't decided in this database
}

// Waiver is what one database has written off for a line.
type Waiver struct {
	Amount decimal.Decimal
	Shared Shared
	Joined bool // it was compared with the total of several databases
}

// Waive returns what the first database has written off for the line, and what all have.
func (r *Result) Waive(all []map[[3]string]Waiver) (own, total decimal.Decimal) {
	key := [3]string{r.Customer, r.Invoice, r.Part()}
	first := all[0][key]
	before := first.Shared
	var others decimal.Decimal
	for _, of := range all[1:] {
		others = others.Add(of[key].Amount).Sub(of[key].Shared.Taken)
	}
	if others.IsZero() { // the database may have left the list
		others = before.Seen
	}
	total = first.Amount.Add(others).Sub(before.Seen)
	// A database that ran alone has taken the others' usage for a difference, and a clone repeats its original's decisions.
	if r.spread && (!first.Joined || !others.Equal(before.Seen)) {
		total = settle.Common(total, r.Shortfall().Sub(r.CarriedByItems))
	}
	r.Facts.Shared = &Shared{Seen: others, Taken: before.Taken.Add(total).Sub(first.Amount)}
	return first.Amount, total
}
