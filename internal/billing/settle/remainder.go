package settle

import (
	"time"

	"github.com/shopspring/decimal"
)

// The limit must suit the last minutes of the largest customer, and those may be a small one's whole month. So it only
// covers the remainder of a bill: usage that came too late for its line, and is either from the line's last day, or at
// most a tenth of what the line bills. With a limit of 50,000:
//
//	a cancellation's invoice has billed 5,000, and lacks the 12,000 of its last minutes   written off
//	it has billed 45,000, and a device then uploads 300 from two weeks ago                written off
//	it has billed 3,000, and an import then brings 42,000 from three weeks                asked about
//	there is no invoice, though the provider has had the 45,000 in time                   asked about
//
// Whatever else no line can take needs the seller's Choice for its cause, or a person.
//
// Usage that weir has held is never a remainder, and the choice for late usage doesn't cover it either.

const (
	// lastMinutes is how long before a line closes usage may be accepted, and still miss it.
	lastMinutes = 2 * time.Minute
	// A late amount is small if its line bills so many times as much.
	billedTimes = 10
)

// IsRemainder reports whether an amount that came too late for a line is the remainder of its bill. The earliest of
// that usage is from the time since.
func IsRemainder(amount decimal.Decimal, since time.Time, line Invoiced) bool {
	small := amount.Mul(decimal.NewFromInt(billedTimes)).LessThanOrEqual(line.Quantity)
	return small || onLastDay(since, line.End)
}

func onLastDay(at, closes time.Time) bool { return !at.Before(closes.Add(-day)) }

// noteRemainder adds usage that the gap's total already has to its Remainder, if it belongs there. A gap bills nothing,
// so only the last day counts.
func (s *Survey) noteRemainder(g *Gap, u Usage, p *Place) {
	closes := p.End
	if closes.IsZero() {
		closes = p.Closes
	}
	late := u.Accepted.IsZero() || u.Accepted.After(closes.Add(-lastMinutes))
	remains := late && !closes.IsZero() && onLastDay(u.At, closes) && !p.Cause.Rule().OnInvoice
	switch {
	case s.Level:
		if !remains && !u.At.Before(g.bulk.At) {
			g.bulk = u
		}
		g.Remainder = g.Total.Sub(g.bulk.Amount)
	case remains:
		g.Remainder = g.Remainder.Add(u.Amount)
	}
}

// onlyRemainder reports whether the policy would have written off no more than the remainder of the debt's bill, with
// all that is owed.
func (s *settlement) onlyRemainder() bool {
	d := s.debt
	if d.Findings.Held {
		return false
	}
	waived := s.givenUp()
	for _, made := range d.Decisions {
		if made.Manual && made.Intent == Waived {
			waived = waived.Sub(made.WrittenOff).Add(made.Free).Add(made.Stuck)
		}
	}
	total := s.owed.Add(decimal.Max(waived, decimal.Zero))
	if d.Lined {
		return IsRemainder(total, d.Start, Invoiced{End: d.Closes, Quantity: d.Invoiced})
	}
	return total.LessThanOrEqual(d.Remainder)
}
