package settle

import "github.com/shopspring/decimal"

// Decisions are never changed. If one loses its grounds, the policy adds another with the opposite sign.

// followCorrections keeps write-offs with their usage. 100 are waived, and then corrected by -30: the customer has
// never paid for those, so 70 stay waived and nothing is credited. If the 30 come back, they are waived again.
func (s *settlement) followCorrections() {
	if !s.lapsed.IsZero() {
		s.made.WrittenOff = s.lapsed.Neg()
		s.made.Stuck = s.lapsed.Neg()
		s.made.Withdrawn = s.debt.Withdrawn
		s.verdict.Reversed = "usage that was written off has been abandoned"
	}
	correction := Common(s.owed, decimal.Min(s.waived.Neg(), decimal.Zero))
	restored := Common(s.owed, s.corrected)
	if change := correction.Add(restored); !change.IsZero() {
		s.waive(change)
		s.verdict.Reversed = "usage that was written off has been corrected"
	}
}

// reopenFree takes back what was called free of a credit, so that the whole credit is priced together. A line has
// billed 104 with 100 included. Of a correction of -8, 4 are free, but only as long as the other 4 are given back.
func (s *settlement) reopenFree() {
	s.record(Split{Free: decimal.Max(s.mostFree.Add(s.amends).Sub(s.free), decimal.Zero)})
}

// recallCarry takes back all that was carried to the open line, if its grounds have changed. The debt is then decided
// anew. 700 were carried under a coupon of 50 %, and the coupon is removed: -700 go to the same line.
func (s *settlement) recallCarry() {
	d := s.debt
	open := s.open
	if open.Obstacle.Refuses || s.account.CountsEvents {
		return
	}
	carry := d.policyCarriesIn(open.span())
	if d.Void || d.Credited { // a person's carry has lost its grounds too
		carry = sumIn(d.Decisions, open.span())
	}
	if carry.Carried.IsZero() || carry.Carried.IsPositive() && s.awaitsRefund() {
		return
	}
	without := open.Quote.Line
	if without.Quantity.IsZero() { // the quantity may be unknown, but has the carry
		without.Quantity = decimal.Max(carry.Carried, decimal.Zero)
	}
	without.Quantity = without.Quantity.Sub(carry.Carried)
	if without.Tiers != nil && carry.Onto != nil && !carry.Onto.dearest().Equal(without.dearest()) {
		return // the price has changed, so the carry's line has ended, though no event says so yet
	}
	why := s.whyRecall(carry, without)
	if why == "" {
		return
	}
	s.verdict.Reversed = why
	s.made.ReportedAgain = d.Findings.Surplus && carry.Carried.IsPositive()
	s.record(Split{Fits: carry.Carried.Neg(), Free: carry.Free.Neg()})
	s.addCost(carry.Cost.Decimal.Neg())
	s.made.OwnCost = carry.OwnCost.Neg()
	open.Quote.Line = without
}

// whyRecall returns why a carry must leave the open line, or "". without is that line without the carry.
func (s *settlement) whyRecall(carry Decision, without Line) string {
	tooMuch := s.owed.Sign() == -carry.Carried.Sign()
	switch {
	case s.debt.Credited, s.debt.Void && tooMuch:
		return "the invoice from which usage was carried is void or has a credit note"
	case s.debt.Findings.Surplus && carry.Carried.IsPositive():
		return "the provider has usage that weir didn't send, so the application may have reported this usage again"
	case tooMuch:
		return "usage that was carried has been corrected, or is billed otherwise"
	case without.Tiers != nil && without.AddsAtMost(carry.Carried).GreaterThan(carry.Cost.Decimal):
		return "the current period now has other discounts or less usage, so the carried usage may cost more"
	default:
		return ""
	}
}

// backdating is how old the time of an item may be.
const backdating = 30 * day

// shrinkCarriedPeak corrects a carried peak once it is too late to recall it. A peak of 10 was dropped, the new line
// had 7, and 3 were carried. In the period's last minutes the new line rises to 9. So -2 are sent with the time of the
// carry. They cancel the rise, whether both reach the invoice or both miss it.
func (s *settlement) shrinkCarriedPeak() {
	d := s.debt
	if !d.Peak || !s.made.Carried.IsZero() || s.awaitsRefund() || len(s.account.Open.Others) > 0 {
		return
	}
	carry := d.policyCarriesIn(Span{Start: later(d.Period, s.now.Add(-backdating)), End: d.Closes})
	back := Common(s.owed, carry.Carried.Neg())
	paid, corrects := d.carryLine(back, s.balance)
	if !corrects {
		return
	}
	s.made.Carried = back
	s.made.OwnCost = carry.OwnCost.Mul(back).Div(carry.Carried)
	s.made.Dated = carry.Dated
	s.owed = s.owed.Sub(back)
	s.addCost(back.Mul(paid.dearest()))
	s.verdict.Reversed = "later usage of the period has reached the peak that was carried"
}
