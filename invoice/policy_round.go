package invoice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// settle applies the settings of each meter to its unsettled lines.
func (r *round) settle(ctx context.Context) error {
	if len(r.CarryForward)+len(r.WriteOffUpTo) == 0 {
		return nil
	}
	open, err := List(ctx, r.DB, Filter{Lane: r.Lane, Unsettled: true})
	if err != nil {
		return err
	}
	if r.Declined == nil {
		r.Declined = map[int64]string{}
	}
	for i := range open {
		if err := r.settleLine(ctx, &open[i]); !errors.Is(err, ErrChanged) {
			r.unread = cmp.Or(r.unread, err)
		}
	}
	return nil
}

// deadlineSQL gives the policy time until after the next sweep, or leaves the line to a person.
const deadlineSQL = `
UPDATE weir.invoice_lines
   SET policy_until = CASE WHEN $2 THEN now() + interval '1 day' + $3::interval END
 WHERE id = $1`

func (r *round) settleLine(ctx context.Context, s *Stored) error {
	state := fmt.Sprint(s.Open(), r.config.unattended(s), s.facts.Proven, s.undecided(), r.WriteOffUpTo[s.Meter])
	if s.mode != r.Mode || s.facts.Dividing || r.Declined[s.ID] == state {
		return nil
	}
	s, then, err := r.carry(ctx, s)
	if err == nil && then == toWriteOff {
		then, err = r.writeOff(ctx, s)
	}
	if err != nil || then == toNextRound {
		return err
	}
	r.Declined[s.ID] = state
	if waits := then == toNextSweep; waits || s.Settling {
		_, err = r.DB.Exec(ctx, deadlineSQL, s.ID, waits, roundsPerSweep*r.Interval)
	}
	return machine.Wrap("note who settles an invoice line", err)
}

// carry carries forward what needs no person. It returns the line as it is then, and what becomes of the rest.
func (r *round) carry(ctx context.Context, s *Stored) (*Stored, next, error) {
	if !slices.Contains(r.CarryForward, s.Meter) || r.config.unattended(s).IsZero() {
		return s, toWriteOff, nil
	}
	plan, err := r.config.planCarry(ctx, r.feed, s, true, r.budget)
	if err != nil {
		return s, toNextRound, err
	}
	if plan.Refused != "" {
		return plan.line, plan.then, nil
	}
	why := s.shortfall()
	if plan.line.ReplacedBy != "" {
		why = "invoice " + plan.line.ReplacedBy + " bills the usage that was carried from " + s.Invoice
	}
	if err := r.decide(ctx, plan, "carry_forward is set, and "+why); err != nil {
		return s, toNextRound, err
	}
	r.carried = append(r.carried, plan.Decision)
	rest := *plan.line
	rest.Carried = rest.Carried.Add(plan.Amount)
	rest.carries++
	return &rest, toWriteOff, nil
}

// writeOff writes off what is open of a line, if the policy allows all of it.
func (r *round) writeOff(ctx context.Context, s *Stored) (next, error) {
	plan := PlanWriteOff(s)
	limit := r.WriteOffUpTo[s.Meter]
	total := s.WrittenOff.Add(plan.Amount)
	if s.facts.Divided {
		total = total.Mul(decimal.NewFromInt(max(s.facts.Line.DivideBy, 1)))
	}
	why := fmt.Sprintf("write_off_up_to is %s, and %s", limit, s.shortfall())
	switch back := s.overWrittenOff(); {
	case plan.Amount.IsZero():
		return toNextRound, nil
	case !r.config.governs(&s.Result):
		return toPerson, nil
	case s.undecided():
		return toNextRound, nil
	case !back.IsZero():
		plan.Amount = back
		why = "usage that was written off has been corrected"
	case total.Abs().GreaterThan(limit), total.IsNegative() && s.refundable():
		return toPerson, nil
	}
	if err := r.decide(ctx, plan, why); err != nil {
		return toNextRound, err
	}
	r.writtenOff = append(r.writtenOff, plan.Decision)
	return toNextRound, nil
}

func (r *round) decide(ctx context.Context, plan *Settlement, why string) error {
	return pgx.BeginFunc(ctx, r.DB, func(tx pgx.Tx) error {
		return plan.Apply(ctx, tx, machine.Operator{Actor: "weir", Reason: why})
	})
}
