package explain

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shopspring/decimal"
)

// Step is a named part of the difference between two figures.
type Step struct {
	Code     Code            `json:"code"`
	Quantity decimal.Decimal `json:"quantity"` // negative if the later figure lacks it
	Name     string          `json:"name"`
	Why      string          `json:"why"`
	// Attention means that a person should look at it.
	Attention bool `json:"attention,omitempty"`
}

// Code names a step.
type Code string

// The codes.
const (
	Free         Code = "free"
	Unsent       Code = "unsent"
	Held         Code = "held"
	Quarantined  Code = "quarantined"
	Rejected     Code = "rejected"
	Uncertain    Code = "uncertain"
	WrittenOff   Code = "written_off"
	Abandoned    Code = "abandoned"
	Replacement  Code = "replacement"
	Cancelled    Code = "cancelled"
	Carried      Code = "carried"
	Corrected    Code = "corrected"
	EarlierPrice Code = "earlier_price"
	SharedLevel  Code = "shared_level"
	MissedLevel  Code = "missed_level"
	BeforeWeir   Code = "before_weir"
	Rounded      Code = "rounded"

	Late          Code = "late"
	Arrived       Code = "arrived"
	Boundary      Code = "boundary"
	SameSecond    Code = "same_second"
	OldReporter   Code = "old_reporter"
	OldDifference Code = "old_reporter_differs"
	SomebodyElse  Code = "somebody_else"
	Missing       Code = "missing"
	BelowZero     Code = "below_zero"
	Divided       Code = "divided"
	Removed       Code = "removed"
	NotCompared   Code = "not_compared"

	UnreadDatabase Code = "unread_database"
	UnreadItems    Code = "unread_items"
	Unexplained    Code = "unexplained"
)

// wording is a Step without a quantity. PROVIDER stands for Bill.Provider.
type wording struct {
	code      Code
	attention bool
	name, why string
}

// wordings has the steps in the order in which they are shown.
var wordings = []wording{
	{Free, false, "Free", "this usage isn't sent, unless weir learns of a subscription that pays for it"},
	{BeforeWeir, false, "Before weir", "weir has only counted this usage; reporting it was another program's job"},
	{Unsent, false, "Not sent yet", "weir will send this usage by itself; if that takes long, run weir status to see why"},
	{Held, true, "Held", "weir doesn't send this usage until somebody releases it or removes the cause; see weir queue"},
	{Quarantined, true, "Quarantined", "weir can't send this usage until an operator fixes the cause; see weir queue"},
	{Rejected, true, "Refused", "PROVIDER has refused this usage, and an operator has to fix the cause; see weir queue"},
	{Uncertain, true, "Uncertain", "weir has sent this usage, but doesn't know whether it has arrived; see weir queue"},
	{WrittenOff, false, "Written off", "a person has decided not to bill this usage"},
	{Abandoned, false, "Given up", "the items with this usage were abandoned, or replaced by copies"},
	{Replacement, false, "Replacements", "corrected copies of usage that was given up"},
	{Cancelled, false, "Cancelled", "this usage was sent, and then taken back"},
	{Carried, false, "Carried over", "usage of an earlier period that missed its invoice"},
	{Corrected, false, "Corrections",
		"amounts that make up for a maximum that was corrected by hand, or for usage that has moved"},
	{EarlierPrice, false, "Billed at the earlier price",
		"the price changed during the period, and the new price bills only what exceeds the amount at the earlier price"},
	{SharedLevel, true, "Levels of other tenants",
		"several databases or meters report a level for this customer, and PROVIDER keeps only the latest instead of adding them"},
	{MissedLevel, true, "Never sent", "weir learnt of the billing period, or of a change to it, too late to send this level"},
	{OldReporter, false, "Reported by the other program",
		"another program reported this part of the period; the amount is what weir has counted for it"},
	{Divided, false, "The price's unit", "the invoice counts in packages"}, // the steps after it are in that unit
	{Arrived, false, "Counted after all", "the invoice has this usage, although weir has no record that PROVIDER accepted it"},
	{Late, false, "Late", "this usage reached PROVIDER too late for this invoice"},
	{Boundary, false, "On the next or previous invoice", "this usage is from the minute in which the billing period changes"},
	{SameSecond, true, "An earlier level", "several levels have timestamps in the same second, and PROVIDER didn't bill the latest"},
	{OldDifference, true, "The other program differs",
		"the program that reported this meter before weir seems to have reported another amount than weir has counted; " +
			"run weir usage compare to list the hours, also those after the cutover"},
	{SomebodyElse, true, "Reported by somebody else",
		"weir hasn't sent this usage; either another program has, or somebody has edited the invoice"},
	{Missing, true, "Missing at PROVIDER", "this usage was accepted in time, but isn't on the invoice"},
	{Removed, false, "No longer kept", "weir had records of this usage when it checked the invoice, and has removed them since"},
	{BelowZero, false, "Below zero", "PROVIDER bills no less than 0"},
	{Rounded, false, "Rounding", "PROVIDER takes or shows fewer decimals"},
	{NotCompared, true, "Not checked", ""},
	{UnreadDatabase, true, "Unknown", "this usage may be in a database that can't be read"},
	{UnreadItems, true, "Unknown", "this usage may be in items that weren't read; to read them, run weir explain --all-items"},
	{Unexplained, true, "Unexplained", "weir's records don't account for this difference"},
}

// forCorrection returns the words for a step of negative usage. One that an invoice lacks makes it larger, so its name
// must say what happens to the invoice, and only its reason has the usage's own sign.
func (w wording) forCorrection(quantity decimal.Decimal) wording {
	switch {
	case w.code == Late && quantity.IsPositive():
		w.name = "Billed too much"
		w.why = "a correction of " + Number(quantity.Neg()) + " reached PROVIDER too late for this invoice"
	case w.code == Carried && quantity.IsNegative():
		w.why = "a credit for an earlier period, whose invoice had too much"
	}
	return w
}

func position(code Code) int {
	return slices.IndexFunc(wordings, func(w wording) bool { return w.code == code })
}

// Steps has no step with the quantity 0.
type Steps []Step

// add adds to the step with a code and its usual reason.
func (s *Steps) add(code Code, quantity decimal.Decimal) { s.addFor(code, "", quantity) }

// addFor adds to the step with a code and a reason.
func (s *Steps) addFor(code Code, why string, quantity decimal.Decimal) {
	i := slices.IndexFunc(*s, func(step Step) bool { return step.Code == code && step.Why == why })
	if i < 0 {
		i, *s = len(*s), append(*s, Step{Code: code, Why: why})
	}
	if (*s)[i].Quantity = (*s)[i].Quantity.Add(quantity); (*s)[i].Quantity.IsZero() {
		*s = slices.Delete(*s, i, i+1)
	}
}

func (s Steps) has(code Code) bool {
	return slices.ContainsFunc(s, func(step Step) bool { return step.Code == code })
}

// of returns the sum of the steps with a code.
func (s Steps) of(code Code) (sum decimal.Decimal) {
	for _, step := range s {
		if step.Code == code {
			sum = sum.Add(step.Quantity)
		}
	}
	return sum
}

// after returns a figure with all steps applied.
func (s Steps) after(figure decimal.Decimal) decimal.Decimal {
	for _, step := range s {
		figure = figure.Add(step.Quantity)
	}
	return figure
}

// worded returns the steps in their order, and with their words.
func (s Steps) worded(provider string) Steps {
	out := Steps{}
	for _, step := range s {
		w := wordings[position(step.Code)]
		if step.Why == "" {
			w = w.forCorrection(step.Quantity)
			step.Why = strings.ReplaceAll(w.why, "PROVIDER", provider)
		}
		step.Name, step.Attention = strings.ReplaceAll(w.name, "PROVIDER", provider), w.attention
		out = append(out, step)
	}
	slices.SortFunc(out, func(a, b Step) int {
		return cmp.Or(position(a.Code)-position(b.Code), strings.Compare(a.Why, b.Why))
	})
	return out
}
