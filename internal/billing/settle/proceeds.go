package settle

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// Proceeds is what a carry has brought in. The bound only keeps it from costing more, and it may cost much less:
// 15,100 units of overage at 1 cent go to a larger plan that has 11,300 included units to spare, and bring 3,800 cents.
type Proceeds struct {
	Debt     int       // its index
	At       time.Time // of the carry
	Currency string
	OwnCost  decimal.Decimal // what the usage would have cost on its own line
	Billed   decimal.Decimal // what it has added to the line that got it
}

// CarryProceeds returns the proceeds of an account's carries whose lines have ended, as far as their prices are on
// record. Those lines must be among the debts. Each bills its own usage first, and then the carries in their order.
func CarryProceeds(debts []Debt) (all []Proceeds) {
	for i := range debts {
		target := &debts[i]
		if !target.pricesCarries() {
			continue
		}
		quantity := target.Invoiced.Add(target.Amount)
		for j, debt := range slices.Backward(debts) {
			carry := sumIn(debt.Decisions, target.Used)
			if !carry.Carried.IsPositive() {
				continue
			}
			quantity = quantity.Sub(carry.Carried)
			if carry.Onto == nil || !carry.OwnCost.IsPositive() {
				continue
			}
			all = append(all, Proceeds{
				Debt: j, At: carry.Dated, Currency: carry.Onto.Currency, OwnCost: carry.OwnCost, Billed: carry.paidBeside(quantity),
			})
		}
	}
	return all
}
