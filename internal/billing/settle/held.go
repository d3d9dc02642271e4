package settle

import "github.com/shopspring/decimal"

// Usage that weir has held is repaid in full: the customer pays what it would have without the hold.
//
// If the price has risen since, the open line gets its worth instead of its quantity. 700 units were held at 1 cent, and
// the price is now 2 cents. So 350 are carried. The other 350 are recorded as free: the customer has paid for them, so a
// correction of them is credited.

// lostByHold reports whether the usage may have missed its line only because weir held it.
func (s *settlement) lostByHold() bool {
	return s.debt.Findings.Held && s.debt.Cause.Rule().Choice == Late
}

// carryWorth settles some held usage by carrying as many units as cost no more than all of it would have. It reports
// whether it has.
func (s *settlement) carryWorth(amount decimal.Decimal) bool {
	d := s.debt
	own := d.ownLine(amount, s.balance)
	open := d.reliable(s.open.Quote.Line)
	if !amount.IsPositive() || !s.lostByHold() || d.Peak || len(s.account.Open.Others) > 0 {
		return false
	}
	if own.Currency != open.Currency || own.Volume || open.Volume || own.Pack.IsPositive() || open.Pack.IsPositive() {
		return false
	}
	if len(open.Tiers) > 1 && s.now.Before(s.open.Closes.Add(-day)) { // a cheaper tier may yet take all of it
		return false
	}
	worth := own.Adds(amount)
	fits := largest(amount, func(units decimal.Decimal) bool { return open.AddsAtMost(units).LessThanOrEqual(worth) })
	if !fits.IsPositive() {
		return false
	}
	split := Split{Fits: fits, Free: amount.Sub(fits)}
	s.noteGrounds(split, own, open)
	s.record(split)
	s.verdict.Covered = split.Free
	return true
}

// heldWorth returns what the held usage that is still owed would have cost, or zero if there is none or that is unknown.
func (s *settlement) heldWorth() Money {
	d := s.debt
	if !s.owed.IsPositive() || !s.lostByHold() || d.Own.Tiers == nil || d.Findings.InPriceUnits || d.Findings.RivalLine {
		return Money{}
	}
	own := d.ownLine(s.owed, s.balance)
	return own.money(own.Adds(s.owed))
}
