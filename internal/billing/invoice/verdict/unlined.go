package verdict

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// AddUnlined adds an item to the result of its gap. The first cause has the usage that only lacks a line.
func (r *Result) AddUnlined(it *ledger.Entry) {
	r.noteWithdrawn(it)
	if it.Abandoned {
		return
	}
	i := 0
	if code := fate(it, &r.Line).code; !code.IsMissed() {
		i = slices.IndexFunc(r.Causes, func(c Cause) bool { return c.Code == code })
		if i < 0 {
			i = len(r.Causes)
			r.Causes = append(r.Causes, Cause{Code: code, Why: "on no invoice, and " + meanings[code]})
		}
	}
	c := &r.Causes[i]
	if r.Facts.Formula != ledger.Last { // levels don't add up
		c.Quantity = c.Quantity.Sub(UnitsOf(it, r.Facts.Formula))
	}
	if it.Lacking == "" {
		c.add(it)
		c.shares.add(it, r.Facts.Formula, 1)
		r.offer(it)
		r.Facts.Waited = r.Facts.Waited || hasWaited(it)
	}
}

// CreditOf returns the empty result for the credits among a gap's items.
func (r *Result) CreditOf(g *settle.Gap) *Result {
	credit := &Result{Line: r.Line, Meter: r.Meter, Causes: []Cause{{}}}
	credit.Item = r.Meter + "/" + g.Name
	credit.Facts = Facts{Meter: r.Meter, Formula: r.Facts.Formula, Model: r.Facts.Model, ModelIn: r.Facts.ModelIn}
	return credit
}

// JudgeUnlined sets the result of a gap that has all its items.
func (r *Result) JudgeUnlined(g *settle.Gap) {
	rule := g.Cause.Rule()
	causes := r.Causes
	r.Causes = nil
	r.Start = g.Used.Start
	r.End = g.Used.End
	r.Facts.Line = LineFacts(r.Line)
	r.Facts.Gap = *g
	if !rule.Owed {
		r.Facts.Gap = settle.Gap{Cause: g.Cause}
		r.excuse(fmt.Sprintf("no invoice line shows %s of `%s`, since %s", g.Total, r.Meter, rule.Why))
		return
	}
	r.Status = Equal
	r.Expected = decimal.NewNullDecimal(g.Owed())
	if !g.Covered.IsZero() {
		r.Notes = []string{fmt.Sprintf("%s of these %s are billed or corrected elsewhere in the same billing period",
			g.Covered, g.Total)}
	}
	if g.Owed().IsZero() {
		return
	}
	r.Status = Differs
	r.Difference = decimal.NewNullDecimal(g.Owed().Neg())
	first := &causes[0]
	first.Code = Code(rule.Gap)
	first.Why = meanings[first.Code]
	first.Quantity = r.Difference.Decimal
	if rule.Refuses {
		r.Facts.Pricing = Unproven
	}
	if rule.Refuses && first.Code == NoLine {
		first.Why = "on no invoice, and " + rule.Why
	}
	for _, c := range causes[1:] {
		first.Quantity = first.Quantity.Sub(c.Quantity)
	}
	slices.SortFunc(causes[1:], func(a, b Cause) int { return cmp.Compare(a.Code, b.Code) })
	r.Causes = slices.DeleteFunc(causes, func(c Cause) bool { return c.Quantity.IsZero() })
}
