package verdict

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

const freeTrial = "the period is a trial, whose usage is free"

// judge sets the status of a line. It calls terms only if the line differs, or its usage is below 0.
func judge(t *Tally, terms func(*feeds.Line) (feeds.Terms, error)) {
	r := read(t)
	sure, _ := t.choices()
	expected := r.value(nil)
	arrived := r.value(sure)
	// Truncation can hide a fraction that is known to be missing, and fractions are billed. What one rounding hides isn't.
	equal := r.matches(expected) && (arrived.Equal(expected) || !r.matches(arrived) || t.Roundings == 1)
	var causes []Cause
	explained := false
	if !equal {
		causes, explained = r.explain()
	}
	lacks := t.Quantity.LessThan(expected)
	switch {
	case explained:
	case t.unreadable != "":
		t.Why = fmt.Sprintf("%s may belong to this line, but the lane can't read it", t.unreadable)
	case equal && t.Roundings > 1 && t.groups[group{code: Late}] != nil && r.matches(r.value(choice{{code: Late}})):
		t.Why = "some usage came late, and the line's rounded quantity doesn't show whether that usage was billed"
	case equal:
	case slices.ContainsFunc(causes, func(c Cause) bool { return c.Possible }): // a part of some items explains it
	case t.Doubt != "":
		t.Why = fmt.Sprintf("weir recorded %s, but the invoice may rightly differ, since %s", expected, t.Doubt)
		t.inconclusive = true
	case lacks && len(t.sharedWith) > 0:
		t.Why = "another line bills the same meter, and may have the rest of the usage"
		t.Facts.Twins = slices.Sorted(slices.Values(t.sharedWith))
		t.inconclusive = true
	}
	sum := t.total(nil).Sum
	if t.Why == "" && (!equal || sum.IsNegative()) && len(t.cells) > 0 {
		found, err := terms(&t.Line)
		// Only a trial's line shows 0 for usage that came in time.
		emptied := t.Quantity.IsZero() && slices.ContainsFunc(causes, func(c Cause) bool { return c.Code == LessAtProvider })
		billsLastMinute := slices.ContainsFunc(causes, func(c Cause) bool { return c.Code == AtEnd })
		switch {
		case found.Trial, found.MaybeTrial && emptied:
			t.Why = freeTrial
		case explained && billsLastMinute && !found.EndedAt.IsZero() && t.formula != ledger.Last:
			t.includeLastMinute(found.EndedAt)
			t.Facts.LastMinute = r.value(nil).Sub(expected)
			judge(t, terms)
			return
		case explained, !lacks:
		case err != nil:
			t.Why = fmt.Sprintf("the line bills less than the %s that weir recorded. A trial or a billing threshold may "+
				"explain that, but weir couldn't check: %v", expected, err)
		case len(found.Earlier) == 0 || t.Total:
		case arrived.Equal(expected) && r.matches(expected.Sub(decimal.Sum(decimal.Zero, found.Earlier...))):
			equal = true
			t.Notes = append(t.Notes, "this line and the period's threshold invoices together equal the recorded usage")
		default:
			t.Why = fmt.Sprintf("the period has threshold invoices, and the %s that weir recorded equal neither this line nor "+
				"the sum of all the period's lines", expected)
			t.inconclusive = true
		}
	}
	if t.Why != "" {
		return
	}
	t.Status = Equal
	t.Expected = decimal.NewNullDecimal(expected)
	if !equal {
		t.Status = Differs
		t.Difference = decimal.NewNullDecimal(t.Quantity.Sub(expected))
		t.Causes = causes
		t.Facts.Rounded = !explained && t.Truncated && t.fractions
	}
	if explained {
		t.Facts.Missed = cmp.Or(t.timeOf(causes), t.Facts.Missed)
	}
	t.Facts.Waited = t.Facts.Waited && !equal
	t.foreign = len(t.cells) == 0
	t.Facts.Divided = r.divided || t.Roundings > 0
	for _, c := range t.Causes {
		if c.Code == Late && (c.group.sure || t.Estimated) && explained {
			t.Facts.Late = t.Facts.Late.Sub(c.Quantity)
		}
	}
	r.annotate(expected)
	switch {
	case !sum.IsNegative(), t.Quantity.IsNegative():
	case !t.credited && t.Facts.Follows.End.IsZero() && (!t.refunds || !t.unlined.Add(sum).IsNegative()):
		t.Facts.Swallowed = sum.Neg()
	case equal:
		t.doubt(Swallowed, sum, "corrections bring the period's usage down to "+sum.String()+": refund the amount below 0 by hand")
	default:
		t.Causes = append(t.Causes, Cause{Code: Swallowed, Quantity: sum.Neg(), Why: meanings[Swallowed]})
	}
}

// timeOf returns when the usage of some causes was, without that of stuck items. It is zero if no item tells.
func (t *Tally) timeOf(causes []Cause) (all feeds.Span) {
	for _, c := range causes {
		if s, known := t.times[c.group]; known && !c.Code.IsStuck() {
			all = all.Including(s.Start).Including(s.End.Add(-time.Minute))
		}
	}
	return all
}

// judgeReplaced sets the status of a line that is void, or whose usage another invoice has counted again. The line
// bills only what was carried forward from it, and should bill nothing.
func (t *Tally) judgeReplaced() {
	if t.CarriedByItems.IsZero() {
		t.Why = cmp.Or(t.Why, "the invoice is void, and "+t.ReplacedBy+" replaces it")
		return
	}
	t.Status = Differs
	t.Quantity = t.CarriedByItems
	t.Expected = decimal.NewNullDecimal(decimal.Zero)
	t.Difference = decimal.NewNullDecimal(t.CarriedByItems)
	t.Causes = []Cause{{Code: Regenerated, Quantity: t.CarriedByItems, Why: meanings[Regenerated]}}
	t.Facts.CarryOpen = t.carryOpen
	if t.Void {
		t.Why = ""
		t.Causes[0] = Cause{Code: onVoid, Quantity: t.CarriedByItems, Why: "carried forward from an invoice that was then voided"}
	}
}

// annotate notes what a reader must know about a line that was compared.
func (r reading) annotate(expected decimal.Decimal) {
	note := func(format string, args ...any) { r.Notes = append(r.Notes, fmt.Sprintf(format, args...)) }
	if r.divided {
		note("compared after dividing the usage by %d, as the price does, so both numbers are in packs of that size", r.DivideBy)
	} else if r.DivideBy > 1 {
		note("compared before the price divides the usage by %d", r.DivideBy)
	}
	if !r.Facts.LastMinute.IsZero() {
		note("weir's number includes %s from the minute in which the subscription has ended", r.Facts.LastMinute)
	}
	if r.Truncated && !expected.IsInteger() {
		note("the invoice shows no fraction, so a difference of less than 1 can't be seen")
	}
	if len(r.sharedWith) > 0 {
		note("another line bills the same meter in this period: the customer may pay twice")
	}
	if r.EarlierItems > 0 {
		note("the line starts later than its invoice's period, and weir found no line for the earlier usage (items: %d)",
			r.EarlierItems)
	}
}

// reading is a tally in the unit of its line.
type reading struct {
	*Tally
	divided bool // the line shows its quantity after dividing by DivideBy
}

// read returns the reading that is nearer to the line: nobody knows which one the provider shows.
func read(t *Tally) reading {
	plain := reading{Tally: t}
	divided := reading{Tally: t, divided: true}
	sure, _ := t.choices()
	distance := func(r reading) decimal.Decimal {
		return decimal.Min(r.value(nil).Sub(t.Quantity).Abs(), r.value(sure).Sub(t.Quantity).Abs())
	}
	if t.DivideBy <= 1 || plain.matches(plain.value(nil)) {
		return plain
	}
	// If what is missing is rounded away, the bill is right under both.
	if distance(divided).LessThan(distance(plain)) || divided.matches(divided.value(nil)) && divided.matches(divided.value(sure)) {
		return divided
	}
	return plain
}

func (r reading) scale(usage decimal.Decimal) decimal.Decimal {
	if !r.divided {
		return usage
	}
	return settle.Packs(usage, decimal.NewFromInt(r.DivideBy), r.RoundUp)
}

func (r reading) value(c choice) decimal.Decimal { return r.scale(r.usage(c)) }

// matches reports whether the provider would show value as the line's quantity. Tiers end at whole numbers, so only one
// of a price's lines can lose a fraction. A quantity with decimals has 12 of them, and 15 significant digits.
func (r reading) matches(value decimal.Decimal) bool {
	blur := r.blur()
	if r.Truncated {
		return value.Add(blur).GreaterThanOrEqual(r.Quantity) && value.Sub(blur).Floor().LessThanOrEqual(r.Quantity)
	}
	if !r.Less.IsZero() || !r.More.IsZero() {
		return value.Add(blur).GreaterThan(r.Quantity.Sub(r.Less)) && value.Sub(blur).LessThan(r.Quantity.Add(r.More))
	}
	return value.Sub(r.Quantity).Abs().LessThan(decimal.Max(decimal.New(1, -12), value.Shift(-15)).Add(blur))
}

// blur returns how far a sum of doubles may be from the exact one: each addition of a fraction may be off by 2^-53.
func (r reading) blur() decimal.Decimal {
	if !r.fractions || r.formula != ledger.Sum || r.divided {
		return decimal.Zero
	}
	return r.size.Mul(decimal.NewFromInt(r.total(nil).Events + 1)).Mul(decimal.New(112, -18))
}

// choices returns the groups that can't be on the line, and those that may be, in a fixed order.
func (t *Tally) choices() (sure, open choice) {
	for _, g := range slices.SortedFunc(maps.Keys(t.groups), func(a, b group) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) }) {
		if g.sure {
			sure = append(sure, g)
		} else if t.Estimated && g.code == Late { // of several that fit, it is the likeliest
			open = slices.Insert(open, 0, g)
		} else {
			open = append(open, g)
		}
	}
	return sure, open
}

// explain returns the causes of a difference, and whether weir's items account for all of it. It tries every choice of
// the groups that are present, which are few.
func (r reading) explain() (causes []Cause, explained bool) {
	sure, open := r.choices()
	all := []choice{sure}
	for _, g := range open {
		for _, c := range all {
			all = append(all, append(slices.Clone(c), g))
		}
	}
	byValue := func(a, b choice) int { return r.value(a).Cmp(r.value(b)) }
	least := slices.MinFunc(all, byValue)
	most := slices.MaxFunc(all, byValue)
	rest := func(code Code, c choice) []Cause {
		return append(r.causes(c), Cause{Code: code, Quantity: r.Quantity.Sub(r.value(c)), Why: meanings[code]})
	}
	switch fit := slices.DeleteFunc(all, func(c choice) bool { return !r.matches(r.value(c)) }); {
	case len(fit) > 0:
		likelier := func(a, b choice) int { return cmp.Or(len(a)-len(b), r.doubts(a)-r.doubts(b)) }
		return r.causes(slices.MinFunc(fit, likelier)), true
	case slices.ContainsFunc(r.total(sure).Latest, func(e ledger.Event) bool { return r.matches(r.scale(e.Value)) }):
		return rest(SameSecond, sure), true
	case r.formula == ledger.Last && slices.ContainsFunc(open, func(g group) bool { return g.code != AtStart && g.code != AtEnd }):
		// If only some of a group's levels came in time, the line may have any of them.
	case r.Quantity.GreaterThan(r.value(most)):
		return rest(MoreAtProvider, most), false
	case r.Quantity.LessThan(r.value(least)):
		return rest(LessAtProvider, least), false
	}
	causes = r.causes(sure)
	for _, g := range open { // the line may have a part of any of them
		c := *r.groups[g]
		c.Quantity = r.value(append(slices.Clone(sure), g)).Sub(r.value(sure))
		c.Possible = true
		if !c.Quantity.IsZero() {
			causes = append(causes, c)
		}
	}
	if !slices.ContainsFunc(causes, func(c Cause) bool { return c.Possible }) { // only several together change a level
		if r.Quantity.GreaterThan(r.value(sure)) {
			return rest(MoreAtProvider, sure), false
		}
		return rest(LessAtProvider, sure), false
	}
	return causes, false
}

// doubts orders the choices that fit. Groups that were accepted in time are unlikely to lack. That a line has usage of
// the next one comes last, since that excuses an excess which may be owed to the customer.
func (r reading) doubts(c choice) (n int) {
	for _, g := range c {
		switch {
		case g.code == JustBefore, g.code == DuringGrace:
			n++
		case g.code == AtEnd && r.formula != ledger.Last && r.value(choice{g}).GreaterThan(r.value(nil)):
			n += 2
		}
	}
	return n
}

// causes returns what each group of a choice changes, after those before it. So the quantities add up.
func (r reading) causes(c choice) (causes []Cause) {
	for i, g := range c {
		cause := *r.groups[g]
		cause.Quantity = r.value(c[:i+1]).Sub(r.value(c[:i]))
		if !cause.Quantity.IsZero() {
			causes = append(causes, cause)
		}
	}
	return causes
}
