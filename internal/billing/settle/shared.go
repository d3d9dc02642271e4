package settle

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// A customer may be meant to pay two prices for the same usage, as for a plan and an add-on. Each line is then owed its
// own debt, but the provider gives a carry to both. There are two ways to bill each no more than it lacks:
//
//   - Together. Both lines lack 3,000, so one carry of 3,000 settles both.
//   - Apart. The plan has renewed on the 1st and lacks 3,000, which the add-on's line has got. Once the add-on has
//     renewed on the 15th, 3,000 that are dated the 14th reach only the plan's line.
//
// Invariant: what a decision has carried is what its own open line has got.

func (h *History) allMeant(open []Running) bool {
	for i, a := range open {
		for _, b := range open[:i] {
			if h.Meant == nil || !h.Meant([2]string{a.Subscription.ID, b.Subscription.ID}, [2]string{a.Price, b.Price}) {
				return false
			}
		}
	}
	return true
}

// apart returns a time of an open line for which each other price has a finalized line or no subscription, or zero.
func (h *History) apart(own *Opening, others []Running, now time.Time) time.Time {
	if len(others) == 0 {
		return time.Time{}
	}
	at := now
	for _, r := range others {
		at = earlier(at, minute(r.Start).Add(-2*time.Minute))
	}
	mayTake := func(r Running) bool {
		s := r.Subscription
		invoiced := s.hasLine(h.Lines, func(l *Invoiced) bool { return l.Has(at) && !l.Interim && l.Fixed.Before(now) })
		return s.ID == own.Subscription || s.lasts(at) && !invoiced
	}
	onDraft := slices.ContainsFunc(h.Drafts, func(d Draft) bool { return d.Has(at) && !d.Stalled })
	if at.Before(own.Start.Add(time.Minute)) || now.Sub(at) > backdating || onDraft || slices.ContainsFunc(others, mayTake) {
		return time.Time{}
	}
	return at
}

// Lines returns the open line and its Others.
func (o *Opening) Lines() []*Opening {
	all := []*Opening{o}
	for i := range o.Others {
		all = append(all, &o.Others[i])
	}
	return all
}

// For returns the one of Lines that continues a debt's own line, or else the first.
func (o *Opening) For(d *Debt) *Opening {
	found := o
	for _, line := range slices.Backward(o.Lines()) {
		if line.Subscription != d.Subscription {
			continue
		}
		if line.Item == d.Item {
			return line
		}
		found = line
	}
	return found
}

// together returns a debt's index, and for each other open line that of a debt which the same carry may settle. It
// returns nil if a line has none.
func (a *Account) together(i int, decided []bool) []int {
	d := &a.Debts[i]
	group := []int{i}
	for _, line := range a.Open.Lines() {
		if line == a.Open.For(d) {
			continue
		}
		partner := -1
		for j := range a.Debts {
			other := &a.Debts[j]
			sameSign := other.balance().owed.Sign() == d.balance().owed.Sign()
			if partner < 0 && !decided[j] && other.Own != nil && sameSign && a.Open.For(other) == line {
				partner = j
			}
		}
		if partner < 0 {
			return nil
		}
		group = append(group, partner)
	}
	return group
}

// decideShared decides about a debt whose open line has Others, and perhaps about a debt of each of those.
func (a *Account) decideShared(i int, decided []bool, begin func(int) *settlement) []*settlement {
	group := a.together(i, decided)
	var most decimal.NullDecimal
	for try := 0; try < 2 && group != nil; try++ { // the second one is for what all of them have carried in the first
		var all []*settlement
		for _, j := range group {
			s := begin(j)
			s.most = most
			s.run()
			all = append(all, s)
		}
		common := all[0].made.Carried
		for _, s := range all {
			common = Common(common, s.made.Carried)
		}
		if !slices.ContainsFunc(all, func(s *settlement) bool { return !s.made.Carried.Equal(common) }) {
			if !common.IsZero() {
				all[0].verdict.With = group[1:]
			}
			return all
		}
		if common.IsZero() {
			break
		}
		most = decimal.NewNullDecimal(common)
	}

	s := begin(i)
	if s.open.Apart.IsZero() {
		s.open.Obstacle = worst(a.sharedLine(s.open, group != nil), s.open.Obstacle)
	}
	s.run()
	if !s.made.Carried.IsZero() {
		s.made.Dated = s.open.Apart
		s.made.Apart = true
	}
	return []*settlement{s}
}

// sharedLine returns why an open line can't get a carry alone. partnered says that the others have debts too.
func (a *Account) sharedLine(own *Opening, partnered bool) Obstacle {
	renewsEarlier := func(other *Opening) bool { return own.Closes.Sub(other.Closes) > DraftLag }
	o := Obstacle{Name: "shared_line", Effect: NoCarry, Refuses: true}
	o.Why = "the customer's second price on this meter would bill the carried usage too, which isn't owed: bill or refund the " +
		"amount by hand, at this line's price"
	switch {
	case slices.ContainsFunc(a.Open.Lines(), renewsEarlier):
		o.Effect = AwaitsLine
		o.Why = "a second subscription would bill the carried usage too, until that subscription's next invoice is finalized"
	case partnered:
		o.Effect = AwaitsTier
		o.Why = "the customer's second price on this meter would bill the carried usage too, and nothing can be carried to " +
			"that price now"
	}
	return o
}
