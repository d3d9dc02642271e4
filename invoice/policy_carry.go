package invoice

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// carry records what is free, and carries forward what needs no person. It returns the line as it is then, or nil, and
// what becomes of the rest.
func (r *round) carry(ctx context.Context, p *planner, s *Stored) (*Stored, verdict, error) {
	plan, open, rest, err := r.propose(ctx, p, s)
	if err != nil {
		return nil, rest, err
	}
	s = plan.line
	if rest.then >= toPerson || plan.Amount.IsZero() {
		return s, rest, nil
	}
	if why, err := p.pending(ctx, s); why != "" || err != nil {
		return s, verdict{then: toNextSweep, why: why}, err
	}
	why := "carry_forward is set, and invoice " + s.ReplacedBy + " bills the usage that was carried from " + s.Invoice
	if s.ReplacedBy == "" {
		more, err := p.bound(ctx, plan, open)
		if err != nil {
			return nil, rest, err
		}
		rest = rest.or(more.then, more.why)
		why = plan.reason()
	} else if plan.Refused != "" {
		return s, rest, nil
	}
	plan.Refused = ""
	if !plan.Amount.IsZero() {
		if err := p.draw(ctx, plan, p.now); err != nil || plan.Refused != "" {
			return s, verdict{then: toPerson, why: plan.Refused}, err
		}
	}
	if !plan.Amount.IsZero() || !plan.free.IsZero() {
		if err := r.decide(ctx, plan, why); err != nil {
			return nil, rest, err
		}
		if s, err = s.reload(ctx, r.DB); s == nil {
			return nil, rest, err
		}
	}
	unknown := slices.ContainsFunc(s.debts(s.Open()), func(d debt) bool { return d.Origin == unexplained })
	if unknown && s.facts.Formula != reconcile.Last && slices.Contains(r.CarryForward, s.Meter) {
		return r.unexplained(ctx, p, s, rest)
	}
	return s, rest, nil
}

// propose returns the usage that the policy may price, the line that may take it or nil, and why there is none.
func (r *round) propose(ctx context.Context, p *planner, s *Stored,
) (plan *Settlement, open *settle.Line, rest verdict, err error) {
	plan = PlanWriteOff(s)
	amount := decimal.Zero
	if slices.Contains(r.CarryForward, s.Meter) && !p.unattended(s).IsZero() {
		plan, err = p.planCarry(ctx, s, true)
		if err != nil {
			return nil, nil, rest, err
		}
		s = plan.line
		amount = p.unattended(s)
		rest = verdict{then: plan.then, why: plan.Refused}
		if plan.Refused == "" && s.ReplacedBy == "" {
			line, err := p.openLine(ctx, s)
			if !unreadable(err) {
				return plan, &line, rest, err
			}
			rest = verdict{then: unpricedGoes(err), why: err.Error()}
		}
	}
	if p.governs(&s.Result) && !s.undecided() && s.overWrittenOff().IsZero() && s.ReplacedBy == "" {
		amount = s.Open()
	}
	plan.Amount = amount
	return plan, nil, rest, nil
}

// unexplained keeps usage from being written off only because weir lacks the events that would let it be carried.
func (r *round) unexplained(ctx context.Context, p *planner, s *Stored, rest verdict) (*Stored, verdict, error) {
	if err := p.readSubscriptions(ctx, s); err != nil || !p.open.subscribed {
		return s, rest, err
	}
	h := &r.Prices
	if h.Page != "" || r.now.Sub(h.Known.End) < 2*day && h.Known.End.Before(s.End.Add(eventLag)) { // they are coming
		return s, rest.or(toNextSweep, unproven[unexplained]), nil
	}
	return s, rest.or(toPerson, unproven[unexplained]), nil
}

// reason says why the policy carries usage, or calls it free.
func (s *Settlement) reason() string {
	free := s.free.String() + " is free: it would have cost nothing in its own period"
	if s.Amount.IsZero() {
		return free
	}
	why := fmt.Sprintf("carry_forward is set, and %s; it would have cost %s, and now costs at most %s",
		s.line.shortfall(), s.OwnCost, s.NewCost)
	if s.free.IsZero() {
		return why
	}
	return why + "; " + free
}

// decide applies a plan, and adds it to the round's outcome.
func (r *round) decide(ctx context.Context, plan *Settlement, why string) error {
	err := pgx.BeginFunc(ctx, r.DB, func(tx pgx.Tx) error {
		return plan.Apply(ctx, tx, machine.Operator{Actor: "weir", Reason: why})
	})
	switch {
	case err != nil:
		return err
	case plan.items != nil:
		r.carried = append(r.carried, plan.Decision)
	case !plan.Amount.IsZero():
		r.writtenOff = append(r.writtenOff, plan.Decision)
	}
	if !plan.free.IsZero() {
		free := PlanWriteOff(plan.line).Decision
		free.Amount = plan.free
		r.free = append(r.free, free)
	}
	return nil
}
