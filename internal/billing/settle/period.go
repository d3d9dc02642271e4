package settle

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// A billing period owes the aggregate of its usage once, however many prices divide it. Sums simply add up. But after
// a change that drops usage, a peak starts again, and a level is sent again. This file finds how much of each gap the
// rest of its period already bills: Gap.Covered.
//
//   - A maximum is 10 before the change and 7 after it. The gap has 10, of which 7 are covered.
//   - The users 1 to 5 come before the change, and 4 to 6 after it. The gap has 5, of which 2 are covered.
//   - A level is 10 before the change and 7 after it. Only the last level counts, so all 10 are covered.
//   - A sum is 800 before the change, and corrected by -300 after it. The new line bills 0, so 300 are covered.

// Count tells how often a period's windows have sent the same seats or keys. The counts that name any of some windows
// add up to what those have sent too much. Window A has sent the users 1 to 5, and B the users 4 to 6:
//
//	{A} +5, {B} +3             what each has sent
//	{A} -3, {A, B} -2, {B} -1  the users, by the windows that have them
//
// For A and B that is 2 too many, and for either alone 0.
//
// A meter of levels has one Count for each change of price instead. Its only window is the time at which counting has
// started again. It has none if the application has announced the change: weir then can't tell when the line closed,
// and has passed no level on to the next one.
type Count struct {
	Windows []time.Time // each by the time of its items
	Amount  decimal.Decimal
	// Reached is the last level of a period that went on after a Change of price, less what the prices before
	// the old one bill.
	Change  time.Time
	Reached decimal.Decimal
}

// windowsStay is how long after a period its windows and items are surely kept.
const windowsStay = 35 * day

// Balance makes each billing period owe the aggregate of its usage once, however many terms divide it. It sorts the
// gaps, sets Covered, Beside and Peak, and adds a gap for each credit that a waiver would take along.
func (s *Survey) Balance(counts []Count) {
	s.separateCredits()
	slices.SortStableFunc(s.Gaps, func(a, b *Gap) int { return a.Used.Start.Compare(b.Used.Start) })
	periods := map[period][]*Gap{}
	for _, g := range s.Gaps {
		if g.OwedForPeriod() {
			periods[g.period()] = append(periods[g.period()], g)
		}
	}
	for of, gaps := range periods {
		s.balancePeriod(of, gaps, counts)
	}
}

// balancePeriod is Balance for the gaps of one period, oldest first.
func (s *Survey) balancePeriod(of period, gaps []*Gap, counts []Count) {
	var invoiced decimal.Decimal
	sentTwice := s.surplus(counts, gaps[0], nil)
	excess := sentTwice // what the period would bill too much if each gap owed its total
	for _, l := range s.Lines {
		if of == (period{subscription: l.Subscription, start: l.Period.Unix()}) && !l.Interim && !l.Void {
			invoiced = invoiced.Add(l.Quantity)
			excess = excess.Add(l.Swallowed)
		}
	}

	// A gap doesn't owe the seats or keys that the rest of the period has too, or a level that a later one replaces.
	order := voidLast(gaps)
	for i, g := range order {
		own := decimal.Max(g.Total.Sub(g.CarriedIn), decimal.Zero)
		// The rest can't repeat more than the whole. It may seem to, if one of its windows has sent this gap's late gain.
		byTheRest := decimal.Min(sentTwice, s.surplus(counts, g, order[:i+1]))
		g.Covered = Common(own, sentTwice.Sub(byTheRest))
		sentTwice = byTheRest
		excess = excess.Sub(g.Covered)
		g.Peak = slices.ContainsFunc(counts, func(c Count) bool { return slices.ContainsFunc(c.Windows, g.Used.Has) })
		g.Covered = g.Covered.Add(s.replaced(g, counts))
	}

	// The other excess is no single gap's, as when a window has sent to several prices. The latest gaps take it, and
	// also the corrections that have left another gap below 0.
	for _, g := range slices.Backward(gaps) {
		excess = excess.Sub(g.offset(excess))
		for _, other := range gaps {
			correction := other.Owed().Sub(other.credits())
			other.Covered = other.Covered.Sub(g.offset(correction.Neg()))
		}
	}

	s.remember(gaps)
	beside := invoiced
	for _, g := range gaps {
		g.Beside = beside
		beside = beside.Add(g.Owed()).Sub(g.credits())
	}
}

// voidLast orders a period's gaps so that a peak which a void invoice had is covered in the others, and isn't carried.
func voidLast(gaps []*Gap) []*Gap {
	var others, void []*Gap
	for _, g := range gaps {
		if g.Cause == Voided {
			void = append(void, g)
		} else {
			others = append(others, g)
		}
	}
	return append(others, void...)
}

// remember keeps as much of a period's peak or level covered as was recorded, once its windows may be gone.
func (s *Survey) remember(gaps []*Gap) {
	if !slices.ContainsFunc(gaps, func(g *Gap) bool { return s.Now.Sub(g.Closes) > windowsStay }) {
		return
	}
	var forgotten decimal.Decimal
	before := make([]Gap, len(gaps))
	for i, g := range gaps {
		before[i] = s.recorded(g.Used.Start, func(r *Gap) bool { return r.Peak || s.Level })
		forgotten = forgotten.Add(before[i].Covered).Sub(g.Covered)
	}
	for i, g := range gaps {
		g.Peak = g.Peak || before[i].Peak
		lacks := Common(before[i].Covered, before[i].Covered.Sub(g.Covered))
		forgotten = forgotten.Sub(g.offset(Common(lacks, forgotten)))
	}
}

// offset covers up to an amount of what a gap owes apart from credits, and returns how much.
func (g *Gap) offset(amount decimal.Decimal) decimal.Decimal {
	amount = Common(decimal.Max(amount, decimal.Zero), g.Owed().Sub(g.credits()))
	g.Covered = g.Covered.Add(amount)
	return amount
}

// surplus returns how much more than their aggregate the windows of a gap's period have sent, without some gaps.
func (s *Survey) surplus(counts []Count, of *Gap, without []*Gap) (sum decimal.Decimal) {
	among := func(at time.Time) bool {
		p := s.Place(Usage{At: at})
		return p.inPeriodOf(&of.Place) && !slices.ContainsFunc(without, func(g *Gap) bool { return g.hasWindow(at, &p) })
	}
	for _, c := range counts {
		if slices.ContainsFunc(c.Windows, among) {
			sum = sum.Add(c.Amount)
		}
	}
	return decimal.Max(sum, decimal.Zero) // windows after a flexible change send only their gain
}

// hasWindow reports whether a window belongs to the gap, by its time and the place of that. It need not be among the gap's
// items: if 71 seats were sent on Monday, Tuesday's window with 68 sends nothing.
func (g *Gap) hasWindow(at time.Time, p *Place) bool {
	sameTerm := !g.End.IsZero() && p.End.Equal(g.End) && p.Cause == g.Cause
	return sameTerm || g.Used.Has(at)
}

// replaced returns for how much of a gap's level a later one of the period stands in. That is usually all of it. But a
// level that follows a flexible change may be only the gain over what was sent before the change. 90 seats were sent in
// time, 161 too late for that price, and the new price got 71. So 71 of the gap's 161 are replaced.
func (s *Survey) replaced(g *Gap, counts []Count) decimal.Decimal {
	restarted := slices.ContainsFunc(counts, func(c Count) bool { return slices.ContainsFunc(c.Windows, g.End.Equal) })
	onLastLine := func(l Invoiced) bool { // it bills the level of its last minute, or is known to lack it
		return l.End.Equal(g.Used.Start) && (l.Quantity.Equal(g.Total) || l.Quantity.Add(l.Lacks).Equal(g.Total))
	}
	switch next := s.levels[g.period()]; {
	case s.Level && g.Cause == Unshown && slices.ContainsFunc(s.Lines, onLastLine):
		return g.Total
	case !next.At.After(g.latest): // the gap has the period's last level
		return decimal.Zero
	case !g.flexible, restarted, g.Cause == Unprorated && !next.Amount.IsZero(): // the next level was sent whole
		return g.Total
	case slices.ContainsFunc(counts, func(c Count) bool { return len(c.Windows) == 0 }): // an announced change
		return decimal.Zero
	case next.Amount.IsZero(): // no gain shows that the period has reached a level which was corrected
		reached := g.Total
		for _, c := range counts {
			if c.Change.Equal(g.End) {
				reached = decimal.Max(reached, c.Reached)
			}
		}
		return g.Total.Sub(decimal.Min(g.deducted(), reached))
	}
	return g.Total.Sub(g.deducted())
}
