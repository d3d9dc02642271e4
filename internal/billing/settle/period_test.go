package settle

import (
	"testing"
	"time"

	"github.com/shopspring/decimal"
)

func countOf(amount int64, windows ...time.Time) Count {
	return Count{Windows: windows, Amount: decimal.NewFromInt(amount)}
}

// A classic period has three prices, with peaks of 71, 31 and 22. The first price has a second window, which has reached
// 68 and so sent nothing. At the second price, the customer owes only the 9 seats that it adds to the invoiced 22.
func TestWindowThatSentNothingBelongsToItsGap(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	silent := start.Add(time.Hour)
	second := start.Add(day)
	third := start.Add(2 * day)
	end := start.Add(7 * day)
	s := Survey{Now: end.Add(-time.Hour),
		Meter: "seats",
		Known: Span{Start: start, End: end},
		Subscriptions: []Subscription{{
			Started: start,
			Renewed: start,
			Periods: []Item{{Start: start, End: end}},
			Terms: []Term{
				{Meter: "seats", Price: "a", Next: "b", Kind: PricedTerm, Start: start, End: second, PeriodEnd: end},
				{Meter: "seats", Price: "b", Next: "c", Kind: PricedTerm, Start: start, End: third, PeriodEnd: end},
			},
		}}}
	add := func(at time.Time, amount int64) *Gap {
		u := Usage{At: at, Amount: decimal.NewFromInt(amount)}
		return s.Add(u, s.Place(u))
	}
	atFirst := add(start, 71)
	atSecond := add(second, 31)
	s.Balance([]Count{
		countOf(71, start), countOf(0, silent), countOf(31, second), countOf(22, third),
		countOf(-3, start),
		countOf(-37, start, silent),
		countOf(-9, start, silent, second),
		countOf(-22, start, silent, second, third),
	})
	if atFirst.Owed().IntPart() != 40 || atSecond.Owed().IntPart() != 9 {
		t.Errorf("the dropped prices owe %s and %s, want 40 and 9", atFirst.Owed(), atSecond.Owed())
	}
}

// No invoice bills a flexible period with a peak of 70. Two windows have sent 28 and 24 to the first price. The other 18
// came too late for that, so the window with the 28 has sent them to the second price. No seat was sent twice.
func TestPeriodCoversOnlyWhatItHasRepeated(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	change := start.Add(day)
	s := Survey{Now: change, Subscriptions: []Subscription{{Renewed: start, Terms: []Term{{End: change}}}}}
	place := Place{Cause: Uninvoiced, Period: start, Closes: change.Add(day), flexible: true}
	first := s.Add(Usage{At: start, Amount: decimal.NewFromInt(52)}, place)
	second := s.Add(Usage{At: change, Amount: decimal.NewFromInt(18)}, place)
	s.Balance([]Count{countOf(24, start), countOf(46, change), countOf(-42, start), countOf(-28, start, change)})
	if first.Owed().IntPart() != 52 || second.Owed().IntPart() != 18 {
		t.Errorf("the prices owe %s and %s, want 52 and 18", first.Owed(), second.Owed())
	}
}
