package invoice

import (
	"cmp"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/reconcile"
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
		Gap: s.gap(), Lined: s.Invoice != "", Amount: s.Lacks, Missed: s.Lacks.Sub(f.Unowed), Late: f.Late,
		Withdrawn: f.Withdrawn, Void: (*Line)(&f.Line).revoked(), Credited: f.Line.Credited, Decisions: s.made(),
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
	unexplained := false
	for _, c := range s.Causes {
		if !slices.Contains(missed, c.Code) && (!c.Possible || c.Quantity.Sign() != s.Lacks.Sign()) {
			d.Missed = d.Missed.Add(c.Quantity)
		}
		switch {
		case c.Code == AtEnd:
			d.Shifted = c.Quantity.Neg()
		case slices.Contains(stuck, c.Code) && !c.Possible:
			d.Stuck = d.Stuck.Sub(c.Quantity)
		case !slices.Contains(faultless, c.Code):
			unexplained = true
		}
	}
	if d.Missed.Sign() != s.Lacks.Sign() {
		d.Missed = decimal.Zero
	}
	d.Obstacles = append(s.obstacles(d.Void),
		settle.Doubts.Warn(settle.RefundDue).If(s.hasCause(Swallowed)), settle.Doubts.Warn("").If(unexplained))
	return d
}

// made returns the line's decisions. The first has what an earlier release or another database has left in the totals.
func (s *Stored) made() []settle.Decision {
	all := []settle.Decision{{Carried: s.Carried, WrittenOff: s.WrittenOff}}
	for _, made := range s.decisions {
		if made.Actor == policyActor {
			made.Intent = settle.Waived
		}
		all[0].Carried = all[0].Carried.Sub(made.Carried)
		all[0].WrittenOff = all[0].WrittenOff.Sub(made.WrittenOff)
		all = append(all, made.Decision)
	}
	return all
}

// obstacles is the table of all that a comparison may have found against a carry.
func (s *Stored) obstacles(void bool) []settle.Obstacle {
	f := &s.facts
	return []settle.Obstacle{
		settle.Bars.Refuse("a level is never carried forward: it would replace the current one").
			If(f.Formula == reconcile.Last),
		settle.Allows.Refuse("the invoice has credit notes").If(f.Line.Credited),
		settle.Bars.Refuse(f.Line.NoCarry).If(f.Line.NoCarry != "" && !void),
		settle.Bars.Refuse("the price divides or rounds the usage, so the line doesn't tell how much it lacks").If(f.Divided),
		settle.Bars.Refuse(settle.UnshownPrice).If(f.Pricing >= unproven),
		settle.Bars.Warn("the invoice is unbillable, so another system may have billed the usage").If(f.Line.Unbillable),
		settle.Bars.Warn("a refund is on record, but the line is right after all").
			If(s.Lacks.Equal(s.Carried) && s.WrittenOff.IsNegative()),
		settle.Bars.Warn("weir didn't know a bound of this line in time, " +
			"so some of the usage may belong to another period or to none").If(f.Crossed),
		settle.Bars.Refuse("a maximum or a number of unique keys is billed once for each period, and the line may have " +
			"the same: if the customer owes more, bill it by hand; then write it off").If(f.Gap.Peak && s.lacksTimely()),
		settle.Doubts.Warn("weir has no record of the meter that some of this usage was sent to: " +
			"if its feature was ever mapped to another meter, check that no invoice has billed it there").If(f.Guessed),
		settle.Delays.Warn("an item that carries this usage isn't accepted, so taking it back may bill too little instead").
			If(f.CarryOpen),
		settle.Delays.Warn("").If(f.Dividing),
		// The line may yet turn out to be a trial.
		settle.Delays.Warn("").If(s.Invoice != "" && s.Status == Differs && f.Terms == nil && !void),
	}
}
