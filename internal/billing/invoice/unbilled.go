package invoice

import (
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// Parts returns what the lines lack that wait for a person, without the usage that the earlier parts have.
// If a line lacks 100, of which 70 are a quarantined item's, its part is 30. What it lacks of held items has a part
// of its own. database is the label of this one, and meterOf returns weir's name for a provider's meter.
func (u Unsettled) Parts(database string, meterOf func(string) string, earlier, heldItems []unbilled.Part) (parts []unbilled.Part) {
	const why = "An invoice line differs from the usage"
	listed := listedIn(earlier)
	held := listedIn(heldItems)
	read := 0
	for i, l := range u.lines {
		for _, b := range wrongBills(u.lines[i : i+1]) {
			read++
			meter := meterOf(l.Meter)
			lacks := b.lacks
			for _, c := range l.Causes {
				amount := settle.Common(lacks, c.Quantity.Neg())
				if !inOtherQueue(c, database) {
					taken := listed.take(meter, c.Code, l.Line, amount)
					onHold := held.take(meter, c.Code, l.Line, amount.Sub(taken))
					if !onHold.IsZero() {
						share := unbilled.Share{Customer: l.Customer, Quantity: unbilled.QuantityOf(onHold.String()), Rows: 1}
						parts = append(parts, unbilled.Part{Meter: meter, Reason: unbilled.OfHeldItems, Why: "Items on hold " +
							"have missed their invoice", Share: share})
					}
					amount = taken.Add(onHold)
				}
				lacks = lacks.Sub(amount)
			}
			if lacks.IsZero() && !b.lacks.IsZero() {
				continue
			}
			share := unbilled.Share{Customer: l.Customer, Quantity: unbilled.QuantityOf(lacks.String()), Rows: 1}
			parts = append(parts, unbilled.Part{Meter: meter, Reason: b.described().kind.Code, Why: why, Share: share})
		}
	}
	if read < u.lanes.Total().Unsettled {
		parts = append(parts, unbilled.Part{Reason: Differs.Code, Why: why, Share: unbilled.UnknownRest})
	}
	return parts
}

// inOtherQueue reports whether the items of a cause wait for a person in other databases, which list their usage.
func inOtherQueue(c verdict.Cause, own string) bool {
	waits := c.Code == verdict.Quarantined || c.Code == verdict.Rejected || c.Code == verdict.Uncertain
	return waits && len(c.Databases) > 0 && !slices.Contains(c.Databases, own)
}

// listedUsage is the usage of items and held windows that no invoice line has been matched with yet.
type listedUsage map[listedKey]decimal.Decimal

type listedKey struct {
	meter    string
	cause    verdict.Code // an item's state, or verdict.Held
	customer string       // "" if only the tenant is known
}

func listedIn(parts []unbilled.Part) listedUsage {
	listed := listedUsage{}
	for _, p := range parts {
		key := listedKey{meter: p.Meter, cause: verdict.Held, customer: p.Customer}
		if state, isItem := strings.CutPrefix(p.Reason, "items."); isItem {
			key.cause = verdict.Code(state)
		}
		listed[key] = listed[key].Add(p.Quantity.Amount).Sub(p.Quantity.Refund)
	}
	return listed
}

// take removes up to an amount of the usage that a line may lack for a cause, and returns how much that was.
func (u listedUsage) take(meter string, cause verdict.Code, l feeds.Line, most decimal.Decimal) (taken decimal.Decimal) {
	for _, customer := range slices.Concat([]string{l.Customer}, l.Aliases, []string{""}) {
		key := listedKey{meter: meter, cause: cause, customer: customer}
		amount := settle.Common(u[key], most.Sub(taken))
		u[key] = u[key].Sub(amount)
		taken = taken.Add(amount)
	}
	return taken
}
