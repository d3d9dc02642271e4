package settle

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// Gap is the usage of one term that no line covers.
type Gap struct {
	Place
	Name    string          `json:"-"`
	Used    Span            `json:"-"` // in full minutes
	Decided bool            `json:"-"` // something about it
	Total   decimal.Decimal `json:"-"`
	// CarriedIn is the part of Total that has come from other lines.
	CarriedIn decimal.Decimal `json:"carried_in,omitzero"`
	// Covered is the part of Total that isn't owed, since the rest of its period bills or corrects it.
	Covered decimal.Decimal `json:"covered,omitzero"`
	// Beside is what the period's lines bill, and its earlier gaps owe apart from credits.
	Beside decimal.Decimal `json:"beside,omitzero"`
	// Peak means that it has a maximum or unique keys, so that later usage may cover it.
	Peak bool `json:"peak,omitempty"`
	// Of is the gap that has the items of one with the cause Credit.
	Of *Gap `json:"-"`

	latest  time.Time
	timely  Usage                      // the latest level that wasn't passed on
	carried map[string]decimal.Decimal // by Usage.From
}

// Owed returns what the gap adds to its period's aggregate.
func (g *Gap) Owed() decimal.Decimal { return g.Total.Sub(g.Covered) }

// OwedForPeriod reports whether the gap is a debt of a known billing period.
func (g *Gap) OwedForPeriod() bool { return g.Cause.Rule().Owed && !g.Period.IsZero() }

// apart reports whether the gap has only some of the items of its time.
func (g *Gap) apart() bool { return g.Cause == Expired || g.Cause == Credit }

// Survey adds up an account's usage by gap. It keeps no item.
type Survey struct {
	History
	Now      time.Time
	Recorded []Gap // by earlier surveys
	Gaps     []*Gap

	levels map[period]Usage // the latest
}

// recorded returns the innermost recorded gap that has a time and meets a condition, or the zero Gap.
func (s *Survey) recorded(at time.Time, meets func(*Gap) bool) (found Gap) {
	for i := range s.Recorded {
		if g := &s.Recorded[i]; g.Used.Has(at) && g.Used.Start.After(found.Used.Start) && !g.apart() && meets(g) {
			found = *g
		}
	}
	return found
}

// Place is that of the History. Where the provider no longer shows a term, what was recorded about it stands.
func (s *Survey) Place(u Usage) Place {
	p := s.History.Place(u, s.Now)
	if p.Cause != Unknown || s.Known.Has(u.At) {
		return p
	}
	if g := s.recorded(u.At, func(*Gap) bool { return true }); g.Cause != "" {
		own := p.Subscription
		p.Cause = g.Cause
		p.Term = g.Term
		p.Subscription = cmp.Or(g.Subscription, own)
		p.Period = cmp.Or(g.Period, p.Period)
		p.Closes = cmp.Or(g.Closes, p.Closes)
	}
	return p
}

// Add adds usage to its gap, and returns that. It returns nil if a line covers the usage, or may yet.
//
// USAGE STAYS IN THE GAP IN WHICH SOMETHING WAS DECIDED ABOUT IT, until it has a line or turns out to be free.
func (s *Survey) Add(u Usage, p Place) *Gap {
	if s.Level && p.Cause != Voided && !u.At.Before(s.levels[p.period()].At) {
		if s.levels == nil {
			s.levels = map[period]Usage{}
		}
		s.levels[p.period()] = u
	}
	rule := p.Cause.Rule()
	if rule.Gap == "" || p.Due && s.holder(u.At, &p, func(g *Gap) bool { return g.Cause.Rule().Owed }) == "" {
		return nil
	}
	name := s.holder(u.At, &p, func(g *Gap) bool { return g.Decided && p.Cause != Expired })
	name = cmp.Or(name, fmt.Sprintf("%s/%d", rule.Gap, max(s.boundBefore(u.At, p.Cause).Unix(), 0)))
	i := slices.IndexFunc(s.Gaps, func(g *Gap) bool { return g.Name == name })
	if i < 0 {
		i = len(s.Gaps)
		used := Span{Start: minute(u.At)}
		s.Gaps = append(s.Gaps, &Gap{Name: name, Place: p, Used: used, carried: map[string]decimal.Decimal{}})
	}
	g := s.Gaps[i]
	if rule.Owed && (g.Cause != p.Cause || !g.End.Equal(p.End)) {
		g.Cause = g.Cause.and(p.Cause)
	}
	g.Used = Span{Start: earlier(g.Used.Start, minute(u.At)), End: later(g.Used.End, minute(u.At).Add(time.Minute))}
	s.carryIn(g, u)
	if !s.Level {
		g.Total = g.Total.Add(u.Amount)
	} else if !u.At.Before(g.latest) {
		g.Total = u.Amount
		g.latest = u.At
	}
	if !u.PassedOn && !u.At.Before(g.timely.At) {
		g.timely = u
	}
	return g
}

// holder names the recorded gap that meets a condition, and has the time of owed usage or else its term. It may be "".
func (s *Survey) holder(at time.Time, p *Place, meets func(*Gap) bool) string {
	if !p.Cause.Rule().Owed {
		return ""
	}
	name := s.recorded(at, meets).Name
	for i := range s.Recorded {
		if g := &s.Recorded[i]; meets(g) && g.Cause == p.Cause && g.inPeriodOf(p) && g.End.Equal(p.End) {
			name = cmp.Or(name, g.Name)
		}
	}
	return name
}

// boundBefore returns the time after which a new gap is named: the end of the latest line, or for a debt of any term.
func (s *Survey) boundBefore(at time.Time, c Cause) (bound time.Time) {
	if c == Expired {
		return at.Truncate(day)
	}
	offer := func(end time.Time) {
		if !end.After(at) {
			bound = later(bound, minute(end))
		}
	}
	for _, l := range s.Lines {
		if l.Start.Before(l.End) {
			offer(l.End)
		}
	}
	if !c.Rule().Owed {
		return bound
	}
	for _, d := range s.Drafts {
		offer(d.Start)
	}
	for _, sub := range s.Subscriptions {
		before, _ := sub.around(s.Meter, at)
		offer(minute(before.End))
		offer(sub.Ended)
		if sub.Renewed.After(sub.Started) {
			offer(minute(sub.Renewed))
		}
	}
	return bound
}

// Count is a summand of how much too often some windows have counted a maximum or unique keys. It applies if any of
// its windows is among them. What a window has sent is positive, and the seats or keys of some windows are negative.
// For levels, each has only a time at which counting has started again. One without a time stands for a change of price
// that the application has announced: weir can't tell when its line closed, so it has passed no level on.
type Count struct {
	Windows []time.Time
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
		var invoiced, swallowed decimal.Decimal
		for _, l := range s.Lines {
			if of == (period{subscription: l.Subscription, start: l.Period.Unix()}) && !l.Interim && !l.Void {
				invoiced = invoiced.Add(l.Quantity)
				swallowed = swallowed.Add(l.Swallowed)
			}
		}
		// A window may have sent to several prices, so any gap takes the surplus that is no single one's.
		swallowed = swallowed.Add(s.surplus(counts, gaps[0], nil))
		order := voidLast(gaps)
		for i, g := range order {
			own := decimal.Max(g.Total.Sub(g.CarriedIn), decimal.Zero)
			g.Covered = Common(own, s.surplus(counts, g, order[:i]).Sub(s.surplus(counts, g, order[:i+1])))
			swallowed = swallowed.Sub(g.Covered)
			g.Peak = slices.ContainsFunc(counts, func(c Count) bool { return slices.ContainsFunc(c.Windows, g.Used.Has) })
			g.Covered = g.Covered.Add(s.replaced(g, counts))
		}
		for _, g := range slices.Backward(gaps) {
			swallowed = swallowed.Sub(g.offset(swallowed))
			for _, other := range gaps {
				correction := other.Owed().Sub(other.credits())
				other.Covered = other.Covered.Sub(g.offset(correction.Neg()))
			}
		}
		s.remember(gaps)
		for _, g := range gaps {
			g.Beside = invoiced
			invoiced = invoiced.Add(g.Owed()).Sub(g.credits())
		}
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
		return p.inPeriodOf(&of.Place) && !slices.ContainsFunc(without, func(g *Gap) bool { return g.Used.Has(at) })
	}
	for _, c := range counts {
		if slices.ContainsFunc(c.Windows, among) {
			sum = sum.Add(c.Amount)
		}
	}
	return decimal.Max(sum, decimal.Zero) // windows after a flexible change send only their gain
}

// replaced returns for how much of a gap's level a later one of the period stands in. One that follows a flexible
// change may only be the gain over what was sent before it.
func (s *Survey) replaced(g *Gap, counts []Count) decimal.Decimal {
	restarted := slices.ContainsFunc(counts, func(c Count) bool { return slices.ContainsFunc(c.Windows, g.End.Equal) })
	onLastLine := func(l Invoiced) bool { // it bills the level of its last minute, or is known to lack it
		return l.End.Equal(g.Used.Start) && (l.Quantity.Equal(g.Total) || l.Quantity.Add(l.Lacks).Equal(g.Total))
	}
	switch next := s.levels[g.period()]; {
	case s.Level && g.Cause == Unshown && slices.ContainsFunc(s.Lines, onLastLine):
		return g.Total
	case !next.At.After(g.latest):
		return decimal.Zero
	case !g.flexible, restarted, g.Cause == Unprorated && !next.Amount.IsZero():
		return g.Total
	case slices.ContainsFunc(counts, func(c Count) bool { return len(c.Windows) == 0 }):
		return decimal.Zero
	case next.Amount.IsZero(): // no gain shows that the period has reached a level which was corrected
		reached := g.Total
		for _, c := range counts {
			if c.Change.Equal(g.End) {
				reached = decimal.Max(reached, c.Reached)
			}
		}
		return g.Total.Sub(decimal.Min(g.timely.Amount, reached))
	}
	return g.Total.Sub(g.timely.Amount)
}
