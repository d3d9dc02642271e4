package reconcile

import (
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// judge compares what weir has sent for a bucket with the provider's sum. It changes nothing but the verdicts of the
// uncertain items.
//
// It trusts the provider's word: what it accepted is counted, unless it has reported otherwise since. So whatever the
// sum has beyond the accepted items must come from uncertain ones.
func judge(b *bucket, formula Formula, found decimal.Decimal) Comparison {
	found = b.sharpen(formula, found)
	sent := b.expected()
	numbers := sent.Numbers(formula)
	f := Comparison{
		Key: b.Key, Formula: formula, Found: found, Items: len(b.shares), Confirmed: b.confirmed.Events,
		Doubts: b.doubts, bucket: b,
	}
	if len(numbers) == 0 {
		f.Status, f.Expected = Unclear, found
		f.Why = "the latest event was cancelled, and weir doesn't know the one before"
		leaveUnclear(f.Doubts, f.Why)
		return f
	}
	f.Expected = nearest(numbers, found)
	equal := same(f.Expected, found)
	if b.inFlight {
		f.Status = InFlight
		later := "once it has arrived"
		if !b.until.IsZero() {
			later = "after " + b.until.Truncate(time.Second).Add(time.Second).Format(time.RFC3339)
		}
		f.Why = "an item of the hour is on its way, or was finished just now: ask again " + later
		leaveUnclear(f.Doubts, f.Why)
		return f
	}
	clear := decide(f.Doubts, formula, sent.Latest, f.Expected, found)
	f.Doubts = append(f.Doubts, b.reported...)
	switch {
	case !equal:
		f.Status = Differs
	case clear:
		f.Status = Agrees
	default:
		f.Status = Unclear
		f.Why = "the sums are equal, but an uncertain item may make up for a missing one"
	}
	return f
}

// unknown returns the comparison of a bucket whose sum the provider refuses to tell.
func unknown(b *bucket) Comparison {
	f := judge(b, b.formula, decimal.Zero)
	if b.drifted && f.Status == Agrees && f.Items == 0 && f.Confirmed == 0 && len(f.Doubts) == 0 {
		return f // its items were rejected: nothing is left to compare
	}
	f.refused = f.Status == Differs
	f.Status, f.Why, f.Found = Unclear, b.refusal.Error(), decimal.Zero
	leaveUnclear(f.Doubts, f.Why)
	return f
}

// forget takes back all that the comparison has concluded from the sums.
func (f *Comparison) forget() {
	f.Status = Forgotten
	f.Why = "weir may have removed a part of what it sent in this hour, so the sums prove nothing: ask the provider"
	for i := range f.Doubts {
		if d := &f.Doubts[i]; d.Verdict != Reported {
			d.Verdict, d.Why = CannotTell, f.Why
		}
	}
}

// maxDoubts limits the search for combinations of uncertain items to 2^12.
const maxDoubts = 12

// decide sets the verdict of each uncertain item. It returns whether the expected number is free of uncertain items: if
// it isn't, equal numbers may hide that an accepted item is missing.
func decide(doubts []UncertainItem, formula Formula, latest []ledger.Event, expected, found decimal.Decimal) (clear bool) {
	if len(doubts) == 0 {
		return true
	}
	if formula == Last {
		return decideLast(doubts, latest, expected, found)
	}
	if len(doubts) > maxDoubts {
		return decideMany(doubts, formula, expected, found)
	}
	solutions, all, some := 0, ^uint32(0), uint32(0)
	totals := make([]decimal.Decimal, 1<<len(doubts)) // by combination, each from the one without its first item
	totals[0] = expected
	for mask := range uint32(len(totals)) {
		if mask > 0 {
			totals[mask] = totals[mask&(mask-1)].Add(weight(doubts[bits.TrailingZeros32(mask)].Value, formula))
		}
		if same(totals[mask], found) {
			solutions++
			all &= mask
			some |= mask
		}
	}
	clear = true
	for i := range doubts {
		d, bit := &doubts[i], uint32(1)<<i
		switch {
		case solutions == 0:
			d.settle(CannotTell, "the provider has %s, weir sent %s, and no combination of the uncertain items makes up the difference", found, expected)
		case all&bit != 0:
			d.settle(Counted, "the provider has %s: the accepted items make %s, and the difference needs this item's %s", found, expected, weight(d.Value, formula))
		case some&bit == 0:
			d.settle(NotCounted, "the provider has %s: the accepted items make %s, and this item's %s is not in the difference", found, expected, weight(d.Value, formula))
		default:
			d.settle(CannotTell, "the provider has %s, weir sent %s: the difference is possible with this item and without it", found, expected)
		}
		if some&bit != 0 && !weight(d.Value, formula).IsZero() {
			clear = false
		}
	}
	return clear
}

// weight returns what an item with a value adds to the number.
func weight(value decimal.Decimal, formula Formula) decimal.Decimal {
	if formula == Count {
		return decimal.NewFromInt(1)
	}
	return value
}

// decideMany recognises only two cases: none of the items is counted, or all are. Their weights must have the same sign.
func decideMany(doubts []UncertainItem, formula Formula, expected, found decimal.Decimal) (clear bool) {
	total := decimal.Zero
	sign := weight(doubts[0].Value, formula).Sign()
	oneSign := sign != 0
	for i := range doubts {
		w := weight(doubts[i].Value, formula)
		total = total.Add(w)
		oneSign = oneSign && w.Sign() == sign
	}
	none, every := same(expected, found), same(expected.Add(total), found)
	for i := range doubts {
		d := &doubts[i]
		switch {
		case oneSign && none:
			d.settle(NotCounted, "the provider has %s, exactly the accepted items: it has none of the %d uncertain ones", found, len(doubts))
		case oneSign && every:
			d.settle(Counted, "the provider has %s: the accepted items' %s and all of the %d uncertain ones", found, expected, len(doubts))
		default:
			d.settle(CannotTell, "%d items are uncertain: too many to try their combinations", len(doubts))
		}
	}
	return oneSign && none
}

// decideLast judges only the latest event, and only if a single item is uncertain.
func decideLast(doubts []UncertainItem, latest []ledger.Event, expected, found decimal.Decimal) (clear bool) {
	d := &doubts[0]
	switch {
	case len(doubts) > 1:
		leaveUnclear(doubts, "several items are uncertain, and the meter counts only the last value")
		return !slices.ContainsFunc(doubts, func(d UncertainItem) bool { return same(d.Value, found) })
	case len(latest) > 0 && d.At.Unix() <= latest[0].At.Unix():
		leaveUnclear(doubts, "the meter counts only the last value of an hour, and there is a later event")
		return true
	case same(d.Value, expected):
		leaveUnclear(doubts, "the last value is the same with this item and without it")
		return false
	case same(d.Value, found):
		d.settle(Counted, "the provider's last value is %s, this item's", found)
		return false
	case same(expected, found):
		d.settle(NotCounted, "the provider's last value is %s, that of the item before it", found)
		return true
	}
	leaveUnclear(doubts, fmt.Sprintf("the provider's last value is %s, neither this item's nor that of the one before", found))
	return true
}

// settle sets the item's verdict, and its reason.
func (d *UncertainItem) settle(v Verdict, format string, args ...any) {
	d.Verdict = v
	d.Why = fmt.Sprintf(format, args...)
}

func leaveUnclear(doubts []UncertainItem, why string) {
	for i := range doubts {
		doubts[i].Verdict, doubts[i].Why = CannotTell, why
	}
}

// Proven is what the provider's sum proves about an uncertain item, and the recovery that follows.
type Proven struct {
	machine.Recovery // To is machine.None if nothing follows
	Verdict          Verdict
}

// Verdicts returns the recoveries of the bucket's uncertain items in Config.DB. It decides those of all databases together:
// either all are in the sum, or none is.
// If the sum has only some of them, they stay uncertain: the sum can't tell two items of the same value
// apart, and if weir sent the wrong one again, the other would stand for both.
func (f *Comparison) Verdicts() []Proven {
	of := map[Verdict]int{}
	for _, d := range f.Doubts {
		if d.repeats {
			d.Verdict = Reported // the sum needn't decide it either
		}
		of[d.Verdict]++
	}
	mixed := of[Counted] > 0 && of[Counted]+of[Reported] < len(f.Doubts) || of[NotCounted] > 0 && of[NotCounted]+of[Reported] < len(f.Doubts)
	out := make([]Proven, 0, len(f.Doubts))
	for _, d := range f.Doubts {
		if d.Database != f.label {
			continue
		}
		p := Proven{Verdict: d.Verdict}
		p.Ref, p.Identity = machine.Ref{ID: d.ID, Token: d.Token}, d.Identity
		p.Why = describe(f.Key) + ": " + d.Why
		switch {
		case d.Verdict == Reported:
			p.To = machine.Rejected
		case mixed && !d.repeats:
			p.Verdict = CannotTell
			p.Why = fmt.Sprintf("%s: the provider has %s, weir sent %s, and %d items are uncertain, of which it has some: look for their identifiers in its log of requests",
				describe(f.Key), f.Found, f.Expected, len(f.Doubts)-of[Reported])
		case d.Verdict == Counted:
			p.To = machine.Accepted
		case d.Verdict == NotCounted:
			p.To = machine.Pending
		}
		out = append(out, p)
	}
	return out
}
