package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// handover is how long a subscription may outlast the start of the one that replaces it. Each is owed its own level.
// One that is no older than that was a double sign-up.
const handover = time.Hour

// pair notes whether the periods of two lines of an account overlap.
func pair(a, b *Tally) {
	if !a.Span().Overlaps(b.Span()) || a.Revoked() || b.Revoked() {
		return
	}
	if !a.Facts.Until.Equal(b.Facts.Until) { // no event is on both meters
		a.namesakes = append(a.namesakes, b)
		b.namesakes = append(b.namesakes, a)
		return
	}
	a.sharedWith = append(a.sharedWith, b.Key())
	b.sharedWith = append(b.sharedWith, a.Key())
	// A revision or a removed price continues the same item.
	sameItem := a.Subscription == b.Subscription && settle.MayMatch(a.Item, b.Item)
	if sameItem || a.Unbillable || b.Unbillable || !a.Collects() || !b.Collects() {
		return
	}
	if cmp.Or(a.End.Compare(b.End), a.Start.Compare(b.Start), cmp.Compare(a.Key(), b.Key())) < 0 {
		a, b = b, a
	}
	if a.formula == ledger.Last && a.Start.Sub(b.Start) > handover && b.End.Sub(a.Start) <= handover {
		return
	}
	a.overlaps = append(a.overlaps, overlap{earlier: b, cells: map[[2]group]ledger.Total{}})
	slices.SortFunc(a.overlaps, func(x, y overlap) int { return cmp.Compare(x.earlier.Key(), y.earlier.Key()) })
}

// bills reports whether the line is known to have the items of a group.
func (t *Tally) bills(g group) bool {
	return t.Status != NotCompared && !slices.ContainsFunc(t.Causes, func(c Cause) bool {
		return c.Code == LessAtProvider || g.code != "" && c.group == g
	})
}

// twice returns the usage that both lines bill.
func (t *Tally) twice(o overlap) decimal.Decimal {
	var both ledger.Total
	for fates, cell := range o.cells {
		if t.bills(fates[0]) && o.earlier.bills(fates[1]) {
			both.Plus(cell)
		}
	}
	amount := both.Numbers(t.formula)[0]
	if t.formula == ledger.Last && amount.IsPositive() {
		return decimal.Min(t.Quantity, o.earlier.Quantity)
	}
	return read(t).scale(amount)
}

// IsIntended reports whether somebody has said that two subscriptions of a customer, or two prices, are both meant to
// bill the same usage.
type IsIntended func(customer string, subscriptions, prices [2]string) bool

// judgeOverlaps takes from each line's expected quantity what an earlier line has already billed, unless
// somebody has said that both are meant to.
func (s *Sheet) judgeOverlaps(ask AskTerms, intended IsIntended) {
	for _, t := range s.Tallies {
		for _, o := range t.overlaps {
			amount := decimal.Min(t.twice(o), t.Expected.Decimal)
			if !amount.IsPositive() || t.mayBeFree(ask) || o.earlier.mayBeFree(ask) {
				continue
			}
			if intended(t.Customer, [2]string{t.Subscription, o.earlier.Subscription}, [2]string{t.Price, o.earlier.Price}) {
				continue
			}
			t.Status = Differs
			t.Expected.Decimal = t.Expected.Decimal.Sub(amount)
			t.Difference = decimal.NewNullDecimal(t.Difference.Decimal.Add(amount))
			t.Causes = append(t.Causes, Cause{
				Code: BilledTwice, Quantity: amount, Why: "billed by a line of invoice " + o.earlier.Invoice + " too",
			})
			t.Facts.Twins = append(t.Facts.Twins, o.earlier.Key())
		}
	}
}

// mayBeFree reports whether the line is a trial, or that can't be read now.
func (t *Tally) mayBeFree(ask AskTerms) bool {
	terms, err := t.terms(ask)
	return terms.Trial || terms.MaybeTrial || err != nil
}
