package settle

import "slices"

// A credit that no line can take is a person's to refund. That person may pay today, and tell weir next week. So once
// the policy has asked, it gives no credit for that debt until a person has decided on it.
//
// With 1,000 included, March has billed 1,500, and 300 are corrected. April has only 900 on its last day, so a refund
// of 300 is due. May reaches 2,000 and could take the credit, but doesn't get it.

// RequestedRefund returns the refund that the policy has last asked for, or nil if a person has decided since.
func (d *Debt) RequestedRefund() *Refund {
	for _, made := range slices.Backward(d.Decisions) {
		if made.Refund != nil || made.Manual {
			return made.Refund
		}
	}
	return nil
}

// awaitsRefund reports whether the customer is owed something that a person may be refunding.
func (s *settlement) awaitsRefund() bool {
	return s.owed.IsNegative() && s.debt.RequestedRefund() != nil
}

// askForRefund adds a request for all that the customer is owed to the decision, unless the same is on record.
func (s *settlement) askForRefund(because Obstacle) (State, Obstacle) {
	d := s.debt
	refund := Refund{Units: s.owed.Neg()}
	last := d.RequestedRefund()
	sameUnits := last != nil && last.Units.Equal(refund.Units)
	if d.Own == nil {
		if sameUnits {
			return Asking, refundDue(because)
		}
		return Unread, Obstacle{}
	}
	refund.Worth = s.refundWorth()
	if !sameUnits || last.Worth.String() != refund.Worth.String() {
		s.made.Refund = &refund
	}
	return Asking, refundDue(because)
}

// refundWorth returns what the customer has paid for the usage that is owed back, or zero if that is unknown.
func (s *settlement) refundWorth() Money {
	d := s.debt
	var paidOn Line
	if d.Findings.BelowZero { // the debt's own line has billed nothing
		paidOn = d.Corrects.Line
		paidOn.Decided = d.settled(s.balance)
	} else if d.Own.Tiers != nil {
		paidOn = d.ownLine(s.owed, s.balance)
	}
	worth := paidOn.Adds(s.owed).Neg()
	if paidOn.Tiers == nil || worth.IsNegative() { // at a volume price, less usage may cost more
		return Money{}
	}
	return paidOn.money(worth)
}
