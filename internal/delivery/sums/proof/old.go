package proof

import (
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// OldHour is an hour with items that have waited for so long that the provider may have forgotten their identifiers. If
// another copy of the database has sent their usage, sending them would bill it twice.
//
// The hour need not be over. Whatever another copy sent so long ago that the provider has forgotten it is in the sum,
// and the provider recognises whatever it sent since.
type OldHour struct {
	Counted ledger.Total // what the provider's sum surely contains
	Old     Values
	Open    Values // what else it may contain, of weir's items
	Moving  bool   // some of that is on its way, or has only just arrived
	Cancels bool   // some of that cancels usage
}

// OldFinding is what a sum proves about the old items of an hour, all together.
type OldFinding struct {
	Finding
	// Later reports that the sum may tell once weir's other items of the hour have arrived.
	Later bool
	// Surplus is how much more the sum has than it surely contains, if each open and old item can only raise it. The old
	// items that have arrived add up to no more.
	Surplus decimal.Decimal
}

// Judge returns whether the old items have arrived.
func (h OldHour) Judge(formula ledger.Formula, found decimal.Decimal) OldFinding {
	if formula == ledger.Last || formula == "" {
		return h.judgeLevel(formula, found)
	}
	s := h.weigh(formula, found)
	result := h.judgeSum(s)
	if s.rising && !h.Cancels && s.surplus.IsPositive() {
		result.Surplus = s.surplus
	}
	return result
}

func (h OldHour) judgeSum(s oldSums) OldFinding {
	why := fmt.Sprintf("the provider has %s, and weir has sent %s", s.found, s.expected)
	switch {
	case h.awaitsCancel():
		return OldFinding{Finding: finding(CannotTell, "%s; a cancellation has no outcome yet", why), Later: h.Moving}
	case s.hasNoSurplus(), s.isEmpty(), s.addsNothing(), s.othersMakeIt():
		return OldFinding{Verdict: NotCounted}
	case h.Moving && s.mayStillTell():
		return OldFinding{Finding: finding(CannotTell, "%s; more items of this hour are still being sent", why), Later: true}
	case s.containsThem():
		return OldFinding{Verdict: Counted, Why: why}
	case s.rising && s.surplus.IsPositive() && s.old.n == 1:
		why += "; if a database copy sent some of this item, recover it as accepted; the rest shows as a drift"
	}
	return OldFinding{Verdict: CannotTell, Why: why}
}

// judgeLevel is for a meter that keeps one event. An old one that it hides can't change the bill by arriving again.
func (h OldHour) judgeLevel(formula ledger.Formula, found decimal.Decimal) OldFinding {
	if found.IsZero() && h.Counted.Events == 0 || formula == ledger.Last && Shows(h.Counted, formula, found) {
		return OldFinding{Verdict: NotCounted}
	}
	why := finding(CannotTell, "the provider has %s, and its meter keeps only one event of the hour", found)
	return OldFinding{Finding: why, Later: h.Moving}
}

func (h OldHour) awaitsCancel() bool { return h.Cancels }

// oldSums are the numbers of an OldHour whose meter adds up its events.
type oldSums struct {
	old, open                Values
	expected, found, surplus decimal.Decimal
	rising                   bool // each of weir's open and old items can only raise the sum
}

func (h OldHour) weigh(formula ledger.Formula, found decimal.Decimal) oldSums {
	s := oldSums{old: h.Old.weights(formula), open: h.Open.weights(formula), expected: h.Counted.Numbers(formula)[0]}
	s.rising = !s.old.negative && !s.open.negative
	size := s.expected.Abs().Add(s.old.sum.Abs()).Add(s.open.sum.Abs())
	withOld := s.expected.Add(s.old.sum)
	s.found = sharpen(found, Blur(h.Counted.Events+int64(s.old.n+s.open.n), size),
		s.expected, withOld, s.expected.Add(s.open.sum), withOld.Add(s.open.sum))
	if !Same(s.expected, s.found) {
		s.surplus = s.found.Sub(s.expected)
	}
	return s
}

// is reports whether the provider has so much more than what it has surely counted.
func (s oldSums) is(more decimal.Decimal) bool { return Same(s.found, s.expected.Add(more)) }

// hasNoSurplus reports that the sum is what the provider has accepted, and that no other item can hide an old one.
func (s oldSums) hasNoSurplus() bool { return s.surplus.IsZero() && (s.open.n == 0 || s.rising) }

// isEmpty reports that the provider has nothing of the hour.
func (s oldSums) isEmpty() bool { return s.rising && s.found.IsZero() && !s.expected.IsNegative() }

// addsNothing reports that all old items are zeros, which can't change the bill by arriving again.
func (s oldSums) addsNothing() bool {
	return s.rising && !s.surplus.IsNegative() && s.old.least.IsZero()
}

// othersMakeIt reports that some of weir's other items make up the surplus exactly, and that no combination with an old one
// does. Any other surplus, however small, may be a part of an old item: a lost history may have sent its usage in pieces.
func (s oldSums) othersMakeIt() bool {
	if s.old.n+s.open.n <= mostCombined {
		all := combine(slices.Concat(s.old.first, s.open.first), s.expected, s.found)
		if all.count > 0 && !all.mayUse(s.old.first) || !slices.ContainsFunc(s.old.first, isNotZero) {
			return true
		}
	}
	if !s.rising || !s.surplus.LessThan(s.old.least) || s.is(s.old.least) {
		return false
	}
	if s.open.n > mostCombined {
		return s.is(s.open.sum)
	}
	return combine(s.open.first, s.expected, s.found).count > 0
}

func isNotZero(d decimal.Decimal) bool { return !d.IsZero() }

// mayStillTell reports that the sum has no more than the items that are on their way could explain.
func (s oldSums) mayStillTell() bool {
	return !s.rising || s.found.LessThanOrEqual(s.expected.Add(s.open.sum)) || s.is(s.open.sum)
}

// containsThem reports that the surplus is exactly the old items, alone or with all others.
func (s oldSums) containsThem() bool { return s.is(s.old.sum) || s.is(s.old.sum.Add(s.open.sum)) }

// Values sums up the values of any number of items, in constant memory.
type Values struct {
	n        int
	first    []decimal.Decimal // up to mostCombined of them
	sum      decimal.Decimal
	least    decimal.Decimal // above zero; zero if there is none
	negative bool
}

// Add adds an item's value.
func (v *Values) Add(value decimal.Decimal) {
	v.n++
	if v.n <= mostCombined {
		v.first = append(v.first, value)
	}
	v.sum = v.sum.Add(value)
	v.negative = v.negative || value.IsNegative()
	if value.IsPositive() && (v.least.IsZero() || value.LessThan(v.least)) {
		v.least = value
	}
}

// weights returns what the items add to a meter's number.
func (v Values) weights(f ledger.Formula) Values {
	if f != ledger.Count {
		return v
	}
	one := decimal.NewFromInt(1)
	ones := slices.Repeat([]decimal.Decimal{one}, len(v.first))
	return Values{n: v.n, first: ones, sum: decimal.NewFromInt(int64(v.n)), least: one}
}
