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
	Decided bool            `json:"-"` // some of it was carried or written off
	Total   decimal.Decimal `json:"-"`
	// CarriedIn is the part of Total that has come from other lines.
	CarriedIn decimal.Decimal `json:"carried_in,omitzero"`
	// Covered is the part of Total that isn't owed, since the rest of its period bills or corrects it.
	Covered decimal.Decimal `json:"covered,omitzero"`
	// Beside is what the period's lines bill, and its earlier gaps owe apart from credits.
	Beside decimal.Decimal `json:"beside,omitzero"`
	// Remainder is the part of Total that the limit may cover: see remainder.go.
	Remainder decimal.Decimal `json:"remainder,omitzero"`
	// Peak means that it has a maximum or unique keys, so that later usage may cover it.
	Peak bool `json:"peak,omitempty"`
	// Of is the gap that has the items of one with the cause Credit.
	Of *Gap `json:"-"`

	latest  time.Time
	timely  Usage                      // the latest level that wasn't passed on
	certain Usage                      // the same, before the minute in which the price ended
	bulk    Usage                      // the latest level that is no part of Remainder
	carried map[string]decimal.Decimal // by Usage.From
}

// Owed returns what the gap adds to its period's aggregate.
func (g *Gap) Owed() decimal.Decimal { return g.Total.Sub(g.Covered) }

// OwedForPeriod reports whether the gap is a debt of a known billing period.
func (g *Gap) OwedForPeriod() bool { return g.Cause.Rule().Owed && !g.Period.IsZero() }

// deducted returns the level over which the next price has got its gain. The provider may or may not count the minute of
// a change, so that is the higher of two, as in weir.billed_level.
func (g *Gap) deducted() decimal.Decimal { return decimal.Max(g.timely.Amount, g.certain.Amount) }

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

// Place returns the place of some usage.
func (s *Survey) Place(u Usage) Place {
	u.At = s.countsAt(u)
	return s.placeByMinute(u)
}

// countsAt returns the time that decides to which gap usage belongs. The minute of a change usually counts for the new
// price. But a window's level from just before a flexible change is the old price's, since the new one only gets gains.
// So if no invoice shows where the provider would have put it, it counts in the minute before.
func (s *Survey) countsAt(u Usage) time.Time {
	if !s.Level || !u.OfWindow {
		return u.At
	}
	before := u
	before.At = minute(u.At).Add(-time.Second)
	old := s.placeByMinute(before)
	justBeforeChange := old.Next != "" && Span{Start: minute(old.End), End: old.End}.Has(u.At)
	if justBeforeChange && old.flexible && old.Cause == Uninvoiced {
		return before.At
	}
	return u.At
}

// placeByMinute is the History's Place. Where the provider no longer shows a term, what was recorded about it stands.
func (s *Survey) placeByMinute(u Usage) Place {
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
	if rule.Gap == "" {
		return nil
	}
	at := s.countsAt(u)
	if p.Due && s.holder(at, &p, func(g *Gap) bool { return g.Cause.Rule().Owed }) == "" {
		return nil // an invoice that is still to come hides only usage that is no debt yet
	}
	name := s.holder(at, &p, func(g *Gap) bool { return g.Decided && p.Cause != Expired })
	if name == "" {
		name = fmt.Sprintf("%s/%d", rule.Gap, max(s.boundBefore(at, p.Cause).Unix(), 0))
	}
	i := slices.IndexFunc(s.Gaps, func(g *Gap) bool { return g.Name == name })
	if i < 0 {
		i = len(s.Gaps)
		used := Span{Start: minute(at)}
		s.Gaps = append(s.Gaps, &Gap{Name: name, Place: p, Used: used, carried: map[string]decimal.Decimal{}})
	}
	g := s.Gaps[i]
	if rule.Owed && (g.Cause != p.Cause || !g.End.Equal(p.End)) {
		g.Cause = g.Cause.and(p.Cause)
	}
	g.Used = Span{Start: earlier(g.Used.Start, minute(at)), End: later(g.Used.End, minute(at).Add(time.Minute))}
	s.carryIn(g, u)
	if !s.Level {
		g.Total = g.Total.Add(u.Amount)
	} else if !u.At.Before(g.latest) {
		g.Total = u.Amount
		g.latest = u.At
	}
	s.noteRemainder(g, u, &p)
	if !u.PassedOn && !u.At.Before(g.timely.At) {
		g.timely = u
	}
	if !u.PassedOn && at.Equal(u.At) && !u.At.Before(g.certain.At) {
		g.certain = u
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

// A carry is an ordinary item, so it can land in a gap. Usage then shares that gap's fate. A credit is owed whatever
// becomes of the gap.

// carryIn notes an item that has carried a debt to a gap, or has taken that back. Usage that was too old to send is
// its own period's.
func (s *Survey) carryIn(g *Gap, u Usage) {
	own := func(from Gap) bool {
		return from.Name == u.From && from.Cause == Expired && from.Used.End.After(g.Period)
	}
	if u.From == "" || slices.ContainsFunc(s.Recorded, own) {
		return
	}
	g.carried[u.From] = g.carried[u.From].Add(u.Amount)
	g.CarriedIn = g.CarriedIn.Add(u.Amount)
}

// credits returns the part of CarriedIn that the customer is owed. No carry from another debt offsets it.
func (g *Gap) credits() (sum decimal.Decimal) {
	for _, amount := range g.carried {
		sum = sum.Add(decimal.Min(amount, decimal.Zero))
	}
	return sum
}

// separateCredits moves the credits out of each gap that may be waived, into a gap of their own. A period has 500 of
// usage and a carried credit of -500, and is cancelled without an invoice. Waiving the usage leaves the credit owed.
func (s *Survey) separateCredits() {
	for _, g := range s.Gaps {
		credits := g.credits()
		if credits.IsZero() || g.Cause.Rule().Effect != NoCarry {
			continue
		}
		g.Total = g.Total.Sub(credits)
		g.CarriedIn = g.CarriedIn.Sub(credits)
		g.carried = nil
		place := Place{Term: g.Term, Cause: Credit, Closes: g.Closes}
		s.Gaps = append(s.Gaps, &Gap{Place: place, Name: string(Credit) + "/" + g.Name, Used: g.Used, Total: credits, Of: g})
	}
}
