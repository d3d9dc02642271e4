package invoice

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shopspring/decimal"
)

const freeTrial = "the period is a trial, whose usage is free"

// judge sets the status of a line. It calls terms only if the line differs, or its usage is below 0.
func judge(t *tally, terms func(*Line) (Terms, error)) {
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
		t.Why = "some usage came late, and rounding hides whether the line has it"
	case equal:
	case slices.ContainsFunc(causes, func(c Cause) bool { return c.Possible }): // a part of some items explains it
	case t.Doubt != "":
		t.Why = fmt.Sprintf("weir has %s, but %s", expected, t.Doubt)
	case lacks && t.shared:
		t.Why = "another line bills the same meter, and may have the rest of the usage"
	}
	sum := t.total(nil).Sum
	if t.Why == "" && (!equal || sum.IsNegative()) && len(t.cells) > 0 {
		found, err := terms(&t.Line)
		switch {
		case found.Trial:
			t.Why = freeTrial
		case explained, !lacks:
		case err != nil:
			t.Why = fmt.Sprintf("the line has less than weir's %s, perhaps because of a trial or a threshold, which couldn't be read: %v", expected, err)
		case len(found.Earlier) == 0 || t.Total:
		case arrived.Equal(expected) && r.matches(expected.Sub(decimal.Sum(decimal.Zero, found.Earlier...))):
			equal = true
			t.Notes = append(t.Notes, "equal together with the period's threshold invoices")
		default:
			t.Why = fmt.Sprintf("the period has threshold invoices, and weir's %s is neither this line nor the sum of all", expected)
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
		t.facts.Rounded = !explained && t.Truncated && t.fractions
	}
	t.foreign = len(t.cells) == 0
	t.facts.Divided = r.divided || t.Roundings > 0
	for _, c := range t.Causes {
		if c.Code == Late && (c.group.sure || t.Estimated) && explained {
			t.facts.Late = t.facts.Late.Sub(c.Quantity)
		}
	}
	r.annotate(expected)
	switch {
	case !sum.IsNegative(), t.Quantity.IsNegative():
	case !t.credited && t.facts.Follows.End.IsZero() && (!t.refunds || !t.unlined.Add(sum).IsNegative()):
		t.facts.Swallowed = sum.Neg()
	case equal:
		t.doubt(Swallowed, sum, "they add up to "+sum.String()+": refund that by hand")
	default:
		t.Causes = append(t.Causes, Cause{Code: Swallowed, Quantity: sum.Neg(), Why: meanings[Swallowed]})
	}
}

// judgeReplaced sets the status of a line that is void, or whose usage another invoice has counted again. The line
// bills only what was carried forward from it, and should bill nothing.
func (t *tally) judgeReplaced() {
	if t.carried.IsZero() {
		t.Why = cmp.Or(t.Why, "the invoice is void, and "+t.ReplacedBy+" replaces it")
		return
	}
	t.Status = Differs
	t.Quantity = t.carried
	t.Expected = decimal.NewNullDecimal(decimal.Zero)
	t.Difference = decimal.NewNullDecimal(t.carried)
	t.Causes = []Cause{{Code: Regenerated, Quantity: t.carried, Why: meanings[Regenerated]}}
	t.facts.CarryOpen = t.carryOpen
	if t.Void {
		t.Why = ""
		t.Causes[0] = Cause{Code: onVoid, Quantity: t.carried, Why: "carried forward from an invoice that was then voided"}
	}
}

// annotate notes what a reader must know about a line that was compared.
func (r reading) annotate(expected decimal.Decimal) {
	note := func(format string, args ...any) { r.Notes = append(r.Notes, fmt.Sprintf(format, args...)) }
	if r.divided {
		note("compared after dividing the usage by %d, as the price does", r.DivideBy)
	} else if r.DivideBy > 1 {
		note("compared before the price divides the usage by %d", r.DivideBy)
	}
	if r.Truncated && !expected.IsInteger() {
		note("the invoice shows no fraction, so a difference of less than 1 can't be seen")
	}
	if r.shared {
		note("another line bills the same meter in this period: the customer may pay twice")
	}
	if r.before > 0 {
		note("the line begins after its invoice's period, and no line was found for the usage before it (items: %d)", r.before)
	}
}
