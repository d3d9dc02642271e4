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
	{Free, false, "Free", "it isn't sent, unless weir learns of a subscription that pays for it"},
	{BeforeWeir, false, "Before weir", "weir has only counted it; reporting it was another program's job"},
	{Unsent, false, "Not sent yet", "weir sends it by itself, unless weir status says why it waits"},
	{Held, true, "Held", "weir doesn't send it until somebody releases it or removes the cause"},
	{Quarantined, true, "Quarantined", "weir can't send it as it is; an operator has to fix it"},
	{Rejected, true, "Refused", "PROVIDER has refused it; an operator has to fix it"},
	{Uncertain, true, "Uncertain", "it was sent, but nobody knows whether it has arrived"},
	{WrittenOff, false, "Written off", "a person has decided not to bill it"},
	{Abandoned, false, "Given up", "it was abandoned or replaced"},
	{Replacement, false, "Replacements", "corrected copies of usage that was given up"},
	{Cancelled, false, "Cancelled", "it was sent, and then taken back"},
	{Carried, false, "Carried over", "usage of an earlier period that missed its invoice"},
	{Corrected, false, "Corrections", "they make up for a maximum that was corrected by hand, or for usage that has moved"},
	{EarlierPrice, false, "Billed at the earlier price", "after a change of price, only what exceeds the period so far is billed"},
	{SharedLevel, true, "Levels of other tenants", "PROVIDER keeps only the latest level of a customer, whichever database or meter it is from"},
	{MissedLevel, true, "Never sent", "weir learnt of the period or of a change too late to send this level"},
	{OldReporter, false, "Reported by the other program", "what weir has counted for that program's part of the period"},
	{Divided, false, "The price's unit", "the invoice counts in packages"}, // the steps after it are in that unit
	{Arrived, false, "Counted after all", "the invoice has it, although weir has no acceptance from PROVIDER"},
	{Late, false, "Late", "it reached PROVIDER too late for this invoice"},
	{Boundary, false, "On the next or previous invoice", "it was used in the minute in which the period changes"},
	{SameSecond, true, "An earlier level", "several levels have the same second, and PROVIDER took an earlier one"},
	{OldDifference, true, "The other program differs", "it seems to have reported another amount than weir left to it: weir usage compare lists the hours, also those after a cutover"},
	{SomebodyElse, true, "Reported by somebody else", "weir hasn't sent it: another program has, or somebody has edited the invoice"},
	{Missing, true, "Missing at PROVIDER", "it was accepted in time, but isn't on the invoice"},
	{Removed, false, "No longer kept", "weir had it when it checked the invoice, and has removed the records since"},
	{BelowZero, false, "Below zero", "PROVIDER bills no less than 0"},
	{Rounded, false, "Rounding", "PROVIDER takes or shows fewer decimals"},
	{NotCompared, true, "Not checked", ""},
	{UnreadDatabase, true, "Unknown", "it may be in a database that can't be read"},
	{UnreadItems, true, "Unknown", "it may be in items that weren't read: weir explain --all-items tells"},
	{Unexplained, true, "Unexplained", "weir's records don't account for it"},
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
