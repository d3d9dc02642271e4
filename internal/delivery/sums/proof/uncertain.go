package proof

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Verdict is the answer to "has this item arrived?".
type Verdict string

// The verdicts.
const (
	Counted    Verdict = "counted"
	NotCounted Verdict = "not_counted"
	CannotTell Verdict = "cannot_tell"
	Reported   Verdict = "reported" // the provider's error report names it: it was refused
)

// Finding is a verdict, and its reason.
type Finding struct {
	Verdict Verdict
	Why     string
}

func finding(v Verdict, format string, args ...any) Finding {
	return Finding{Verdict: v, Why: fmt.Sprintf(format, args...)}
}

func cannotTell(items int, why string) []Finding {
	return slices.Repeat([]Finding{{Verdict: CannotTell, Why: why}}, items)
}

// Unanimous reports whether the verdicts of an hour's uncertain items may be acted on. If the sum has only some of the items,
// they all stay uncertain: it can't tell two items of the same value apart, and if weir sent the wrong one again, the other
// would stand for both.
func Unanimous(verdicts []Verdict) bool {
	return !slices.ContainsFunc(verdicts, func(v Verdict) bool { return v != verdicts[0] })
}

// mostCombined limits the search for combinations of items to 2^12.
const mostCombined = 12

// judgeUncertain returns a finding for each uncertain item. mayHide reports that the sum may contain one of them, so equal
// numbers may hide that an accepted item is missing.
func (h Hour) judgeUncertain(expected, found decimal.Decimal) (findings []Finding, mayHide bool) {
	if len(h.Uncertain) == 0 {
		return nil, false
	}
	if h.Formula == ledger.Last {
		return byLatestLevel(h.Uncertain, h.Sent.Latest, expected, found)
	}
	var weights []decimal.Decimal
	for _, item := range h.Uncertain {
		weights = append(weights, Weight(item.Value, h.Formula))
	}
	if len(weights) > mostCombined {
		return byAllOrNone(weights, expected, found)
	}
	return byCombinations(weights, expected, found)
}

// solutions are the combinations of some weights that make up a difference. Bit i stands for weight i.
type solutions struct {
	count  int
	inAll  uint32
	inSome uint32
}

// combine tries every combination of up to mostCombined weights.
func combine(weights []decimal.Decimal, expected, found decimal.Decimal) solutions {
	s := solutions{inAll: ^uint32(0)}
	totals := make([]decimal.Decimal, 1<<len(weights)) // by combination, each from the one without its first item
	totals[0] = expected
	for mask := range uint32(len(totals)) {
		if mask > 0 {
			totals[mask] = totals[mask&(mask-1)].Add(weights[bits.TrailingZeros32(mask)])
		}
		if Same(totals[mask], found) {
			s.count++
			s.inAll &= mask
			s.inSome |= mask
		}
	}
	return s
}

// mayUse reports whether a solution has one of the first weights, other than a zero.
func (s solutions) mayUse(first []decimal.Decimal) bool {
	for i, weight := range first {
		if s.inSome&(1<<i) != 0 && !weight.IsZero() {
			return true
		}
	}
	return false
}

// byCombinations calls an item counted if every combination that makes up the difference has it, and not counted if none does.
func byCombinations(weights []decimal.Decimal, expected, found decimal.Decimal) (findings []Finding, mayHide bool) {
	s := combine(weights, expected, found)
	for i, weight := range weights {
		var f Finding
		switch bit := uint32(1) << i; {
		case s.count == 0:
			f = finding(CannotTell, "the provider has %s, weir sent %s, and no combination of the uncertain items makes up the difference", found, expected)
		case s.inAll&bit != 0:
			f = finding(Counted, "the provider has %s, and the accepted items add up to %s; the difference must include "+
				"this item's %s", found, expected, weight)
		case s.inSome&bit == 0:
			f = finding(NotCounted, "the provider has %s, and the accepted items add up to %s, so this item's %s wasn't counted",
				found, expected, weight)
		default:
			f = finding(CannotTell, "the provider has %s, and weir sent %s; the uncertain items can explain that difference "+
				"both with this item and without it", found, expected)
		}
		findings = append(findings, f)
	}
	return findings, s.mayUse(weights)
}

// byAllOrNone recognises only two cases: none of the items is counted, or all are. Their weights must have the same sign.
func byAllOrNone(weights []decimal.Decimal, expected, found decimal.Decimal) (findings []Finding, mayHide bool) {
	sign := weights[0].Sign()
	oneSign := sign != 0 && !slices.ContainsFunc(weights, func(w decimal.Decimal) bool { return w.Sign() != sign })
	n := len(weights)
	f := finding(CannotTell, "%d items are uncertain: too many to try their combinations", n)
	switch {
	case oneSign && Same(expected, found):
		f = finding(NotCounted, "the provider has %s, exactly the sum of the accepted items, "+
			"so it has none of the %d uncertain ones", found, n)
	case oneSign && Same(decimal.Sum(expected, weights...), found):
		f = finding(Counted, "the provider has %s, which is the accepted items' %s plus all of the %d uncertain items",
			found, expected, n)
	}
	return slices.Repeat([]Finding{f}, n), f.Verdict != NotCounted
}

// byLatestLevel judges only the latest event, and only if a single item is uncertain.
func byLatestLevel(items, latest []ledger.Event, expected, found decimal.Decimal) (findings []Finding, mayHide bool) {
	item := items[0]
	switch {
	case len(items) > 1:
		mayHide = slices.ContainsFunc(items, func(e ledger.Event) bool { return Same(e.Value, found) })
		return cannotTell(len(items), "several items are uncertain, and the meter counts only the last value"), mayHide
	case len(latest) > 0 && item.At.Unix() <= latest[0].At.Unix():
		return cannotTell(1, "the meter counts only the last value of an hour, and there is a later event"), false
	case Same(item.Value, expected):
		return cannotTell(1, "the last value is the same with this item and without it"), true
	case Same(item.Value, found):
		return []Finding{finding(Counted, "the provider's last value is %s, which is this item's value", found)}, true
	case Same(expected, found):
		return []Finding{finding(NotCounted, "the provider's last value is %s, which is the previous item's value", found)}, false
	}
	return cannotTell(1, fmt.Sprintf("the provider's last value is %s, which is neither this item's value nor the "+
		"previous item's", found)), false
}
