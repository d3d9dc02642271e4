package invoice

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/reconcile"
)

// addUnlined adds an item to the result of its gap. The first cause has the usage that only lacks a line.
func (r *Result) addUnlined(it *ledger.Entry) {
	r.noteWithdrawn(it)
	if it.Abandoned {
		return
	}
	i := 0
	if code := fate(it, &r.Line).code; !slices.Contains(missed, code) {
		i = slices.IndexFunc(r.Causes, func(c Cause) bool { return c.Code == code })
		if i < 0 {
			i = len(r.Causes)
			r.Causes = append(r.Causes, Cause{Code: code, Why: "on no line, and " + meanings[code]})
		}
	}
	c := &r.Causes[i]
	if r.facts.Formula != reconcile.Last { // levels don't add up
		c.Quantity = c.Quantity.Sub(unitsOf(it, r.facts.Formula))
	}
	if it.Lacking == "" {
		c.add(it)
		c.shares.add(it, r.facts.Formula, 1)
		r.offer(it)
	}
}

// creditOf returns the empty result for the credits among a gap's items.
func (r *Result) creditOf(g *settle.Gap) *Result {
	credit := &Result{Line: r.Line, Meter: r.Meter, Causes: []Cause{{}}}
	credit.Item = r.Meter + "/" + g.Name
	credit.facts = facts{Meter: r.Meter, Formula: r.facts.Formula, Model: r.facts.Model, ModelIn: r.facts.ModelIn}
	return credit
}

// judgeUnlined sets the result of a gap that has all its items.
func (r *Result) judgeUnlined(g *settle.Gap) {
	rule := g.Cause.Rule()
	causes := r.Causes
	r.Causes = nil
	r.Start = g.Used.Start
	r.End = g.Used.End
	r.facts.Line = lineFacts(r.Line)
	r.facts.Gap = *g
	if !rule.Owed {
		r.facts.Gap = settle.Gap{Place: settle.Place{Cause: g.Cause}}
		r.excuse(fmt.Sprintf("%s of usage is on no line: %s", g.Total, rule.Why))
		return
	}
	r.Status = Equal
	r.Expected = decimal.NewNullDecimal(g.Owed())
	if !g.Covered.IsZero() {
		r.Notes = []string{fmt.Sprintf("the rest of its billing period bills or corrects %s of %s", g.Covered, g.Total)}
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
		r.facts.Pricing = unproven
	}
	if rule.Refuses && first.Code == NoLine {
		first.Why = "on no line, and " + rule.Why
	}
	for _, c := range causes[1:] {
		first.Quantity = first.Quantity.Sub(c.Quantity)
	}
	slices.SortFunc(causes[1:], func(a, b Cause) int { return cmp.Compare(a.Code, b.Code) })
	r.Causes = slices.DeleteFunc(causes, func(c Cause) bool { return c.Quantity.IsZero() })
}
