package store

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Missed returns the part of Open that can be carried forward. It is negative if a correction has missed the invoice.
func (s *Stored) Missed() decimal.Decimal {
	if !s.Unsettled || s.Facts.Pricing >= verdict.Unproven {
		return decimal.Zero
	}
	d := s.Debt()
	return d.Carriable()
}

// Debt returns what is stored, for package settle.
func (s *Stored) Debt() settle.Debt {
	f := &s.Facts
	d := settle.Debt{
		Gap: s.Gap(), Lined: s.Invoice != "", Amount: s.Lacks, Rebillable: s.Lacks.Sub(f.Unowed), Late: f.Late,
		Withdrawn: f.Withdrawn, Void: (*feeds.Line)(&f.Line).Revoked(), Credited: f.Line.Credited, Decisions: s.made(),
		Findings: s.findings(),
	}
	if d.Lined {
		term := settle.Term{Subscription: s.Subscription, Item: s.Item, Meter: f.Line.MeterID, Price: s.Price}
		d.Place = settle.Place{Term: term, Cause: settle.Late, Period: f.Line.Period(), Closes: s.End}
		d.Invoiced = s.Quantity
	}
	d.Start = cmp.Or(d.Start, f.Missed.Start, s.Start)
	d.End = cmp.Or(d.End, f.Missed.End, s.End)
	if f.Divided {
		d.Unit = f.Line.DivideBy
	}
	for _, c := range s.Causes {
		// A line lacks 700 late units and 5 unsent ones. The 5 may still be sent, so only 700 can be billed elsewhere.
		if !c.Code.IsMissed() && (!c.Possible || c.Quantity.Sign() != s.Lacks.Sign()) {
			d.Rebillable = d.Rebillable.Add(c.Quantity)
		}
		switch {
		case c.Code == verdict.AtEnd:
			d.Shifted = c.Quantity.Neg()
		case c.Code.IsStuck() && !c.Possible:
			d.Stuck = d.Stuck.Sub(c.Quantity)
		case !c.Code.IsFaultless():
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
		made.Manual = made.Actor != PolicyActor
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
	d := s.Debt()
	requested := d.RequestedRefund()
	if requested == nil || !requested.Units.Equal(s.Open().Neg()) {
		return Cost{}
	}
	return Cost(requested.Worth)
}

// findings returns what the comparison has found that may speak against a carry.
func (s *Stored) findings() settle.Findings {
	f := &s.Facts
	return settle.Findings{
		Level:           f.Formula == ledger.Last,
		ProviderForbids: f.Line.NoCarry,
		InPriceUnits:    f.Divided,
		PriceUnproven:   f.Pricing >= verdict.Unproven,
		Unbillable:      f.Line.Unbillable,
		RefundUnfounded: s.Lacks.Equal(s.Carried) && s.WrittenOff.IsNegative(),
		BoundUnknown:    f.Crossed,
		LacksTimely:     s.LacksTimely(),
		MeterGuessed:    f.Guessed,
		CarryUnaccepted: f.CarryOpen,
		WindowDividing:  f.Dividing,
		TrialUnread:     s.Invoice != "" && s.Status == verdict.Differs && f.Terms == nil,
		MaybeTrial:      f.Terms != nil && f.Terms.MaybeTrial,
		BelowZero:       s.HasCause(verdict.Swallowed),
		Held:            f.Waited,
		HiddenFraction:  f.Rounded,
	}
}

// State changes whenever a line's verdict may, apart from prices and time.
func (s *Stored) State(p settle.Policy) string {
	g := &s.Facts.Gap
	return fmt.Sprint(s.Lacks, s.Missed(), s.Open(), g.Cause, g.Due, g.Closes.Unix(), s.HasFault(), s.Unbalanced, p)
}

// LatestCarry returns when some of the line's usage was last carried, and when the line ends that has got it. See
// PlanDecision for how that follows from review_until.
func (s *Stored) LatestCarry() (at, closes time.Time) {
	closes = s.reviewUntil
	for _, made := range s.decisions {
		if made.Carried.IsPositive() {
			at = made.At
		}
		if made.Floor.IsPositive() {
			closes = s.reviewUntil.Add(-Recent)
		}
	}
	return at, closes
}
