package settle_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
)

// Stories seldom have a line that ends with less usage than a carry has found there. Here most do.
func TestLinesThatFallAfterACarry(t *testing.T) {
	policy := settle.Policy{Carry: true, Limit: decimal.NewNullDecimal(units(limit))}
	rates := []int64{0, 2, 4, 16}
	fees := []int64{0, 0, 100, 50_000}
	for seed := *firstStory; seed < *firstStory+*stories; seed++ {
		r := rand.New(rand.NewPCG(seed, 0))
		anyPlan := func() plan {
			price := tariff{UpTo: 100, First: pick(r, rates), Then: pick(r, rates), Fee: pick(r, fees)}
			return plan{tariff: price, halved: r.IntN(5) == 0}
		}
		own := anyPlan()
		next := anyPlan()
		invoiced := r.Int64N(200)
		used := r.Int64N(200)
		debt := row{Lined: true, Amount: units(used - invoiced), Own: new(own.quote(units(invoiced)))}
		debt.Rebillable = debt.Amount
		debt.Cause = settle.Late
		overcharge := own.cents(invoiced) - own.cents(used)
		var lines []settle.Debt
		now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
		for period := 0; period < 4 && debt.state != settle.Asking; period++ {
			found := r.Int64N(400)
			span := settle.Span{Start: now, End: now.Add(day)}
			open := settle.Opening{Closes: span.End, Quote: next.quote(units(found)),
				Start: now}
			a := settle.Account{Debts: append([]settle.Debt{debt.Debt}, lines...), Open: &open}
			var carried decimal.Decimal
			for range 2 {
				verdicts, made := settle.Decide(a, policy, now)
				debt.Decisions = append(debt.Decisions, made[0])
				debt.state = verdicts[0].State
				a.Debts[0] = debt.Debt
				carried = carried.Add(made[0].Carried)
				open.Quote.Quantity = carried.Add(units(found))
			}
			if period < 2 {
				found = r.Int64N(found + 1)
			}
			billed := found + carried.IntPart()
			if billed < 0 { // package invoice reports such a line
				debt.state = settle.Asking
			}
			overcharge += next.cents(billed) - next.cents(found)
			landed := settle.Gap{CarriedIn: carried, Used: span}
			lines = append(lines, settle.Debt{Lined: true, Invoiced: units(billed), Gap: landed})
			now = span.End
		}
		if overcharge > 0 && debt.state != settle.Asking {
			t.Fatalf("seed %d: %d cents too much for %d, invoiced as %d at %v and carried at %v: %+v",
				seed, overcharge, used, invoiced, own, next, debt.Decisions)
		}
	}
}
