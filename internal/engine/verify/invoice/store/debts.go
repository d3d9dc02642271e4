package invoice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

var (
	// faultless has the causes that arise because a line closes or is dropped while usage is under way.
	faultless = []Code{
		Late, JustBefore, DuringGrace, NoLine, MissedLevel, AtStart, AtEnd, Unsent, Regenerated,
		customerGone, tooOld, onDraft, onVoid, lostCredit,
	}
	// stuck has the causes of items that wait for a person. They say nothing against the line's other usage.
	stuck = []Code{Quarantined, Rejected, Uncertain, Abandoned, Held}
)

// hasFault reports whether a part of the difference needs a person, whatever the policy is.
func (r *Result) hasFault() bool {
	return slices.ContainsFunc(r.Causes, func(c Cause) bool { return !slices.Contains(faultless, c.Code) })
}

// Missed returns the part of Open that can be carried forward. It is negative if a correction has missed the invoice.
func (s *Stored) Missed() decimal.Decimal {
	if !s.Unsettled || s.facts.Pricing >= unproven {
		return decimal.Zero
	}
	d := s.debt()
	return d.Carriable()
}

// debt returns what is stored, for package settle.
func (s *Stored) debt() settle.Debt {
	f := &s.facts
	d := settle.Debt{
		Gap: s.gap(), Lined: s.Invoice != "", Amount: s.Lacks, Rebillable: s.Lacks.Sub(f.Unowed), Late: f.Late,
		Withdrawn: f.Withdrawn, Void: (*Line)(&f.Line).revoked(), Credited: f.Line.Credited, Decisions: s.made(),
		Findings: s.findings(),
	}
	if d.Lined {
		term := settle.Term{Subscription: s.Subscription, Meter: f.Line.MeterID, Price: s.Price}
		d.Place = settle.Place{Term: term, Cause: settle.Late, Period: f.Line.period(), Closes: s.End}
		d.Invoiced = s.Quantity
	}
	d.Start = cmp.Or(d.Start, f.Missed.Start, s.Start)
	d.End = cmp.Or(d.End, f.Missed.End, s.End)
	if f.Divided {
		d.Unit = f.Line.DivideBy
	}
	for _, c := range s.Causes {
		// A line lacks 700 late units and 5 unsent ones. The 5 may still be sent, so only 700 can be billed elsewhere.
		if !slices.Contains(missed, c.Code) && (!c.Possible || c.Quantity.Sign() != s.Lacks.Sign()) {
			d.Rebillable = d.Rebillable.Add(c.Quantity)
		}
		switch {
		case c.Code == AtEnd:
			d.Shifted = c.Quantity.Neg()
		case slices.Contains(stuck, c.Code) && !c.Possible:
			d.Stuck = d.Stuck.Sub(c.Quantity)
		case !slices.Contains(faultless, c.Code):
			d.Findings.Unexplained = true
		}
	}
	if d.Rebillable.Sign() != s.Lacks.Sign() {
		d.Rebillable = decimal.Zero
	}
	return d
}

// made returns the line's decisions. The first has what an earlier release or another database has left in the totals.
func (s *Stored) made() []settle.Decision {
	all := []settle.Decision{{Carried: s.Carried, WrittenOff: s.WrittenOff}}
	for _, made := range s.decisions {
		made.Manual = made.Actor != policyActor
		if !made.Manual {
			made.Intent = settle.Waived
		}
		all[0].Carried = all[0].Carried.Sub(made.Carried)
		all[0].WrittenOff = all[0].WrittenOff.Sub(made.WrittenOff)
		all = append(all, made.Decision)
	}
	// Release 0.5.0 has kept its request for a refund only in the note, which each decision clears.
	if strings.HasPrefix(s.PolicyNote, settle.RefundDue) && all[len(all)-1].Refund == nil {
		all = append(all, settle.Decision{Intent: settle.Waived, Refund: &settle.Refund{}})
	}
	return all
}

// refund returns Stored.Refund.
func (s *Stored) refund() Cost {
	if !s.Open().IsNegative() {
		return Cost{}
	}
	d := s.debt()
	requested := d.RequestedRefund()
	if requested == nil || !requested.Units.Equal(s.Open().Neg()) {
		return Cost{}
	}
	return Cost(requested.Worth)
}

// findings returns what the comparison has found that may speak against a carry.
func (s *Stored) findings() settle.Findings {
	f := &s.facts
	return settle.Findings{
		Level:           f.Formula == reconcile.Last,
		ProviderForbids: f.Line.NoCarry,
		InPriceUnits:    f.Divided,
		PriceUnproven:   f.Pricing >= unproven,
		Unbillable:      f.Line.Unbillable,
		RefundUnfounded: s.Lacks.Equal(s.Carried) && s.WrittenOff.IsNegative(),
		BoundUnknown:    f.Crossed,
		LacksTimely:     s.lacksTimely(),
		MeterGuessed:    f.Guessed,
		CarryUnaccepted: f.CarryOpen,
		WindowDividing:  f.Dividing,
		TrialUnread:     s.Invoice != "" && s.Status == Differs && f.Terms == nil,
		MaybeTrial:      f.Terms != nil && f.Terms.MaybeTrial,
		BelowZero:       s.hasCause(Swallowed),
		HiddenFraction:  f.Rounded,
	}
}

// state changes whenever a line's verdict may, apart from prices and time.
func (s *Stored) state(p settle.Policy) string {
	g := &s.facts.Gap
	return fmt.Sprint(s.Lacks, s.Missed(), s.Open(), g.Cause, g.Due, g.Closes.Unix(), s.hasFault(), s.unbalanced, p)
}
