package invoice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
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
	if r.Waits == nil {
		r.Waits = map[int64]wait{}
	}
	unsettled := map[int64]bool{}
	for i := range open {
		unsettled[open[i].ID] = true
		if err := r.settleLine(ctx, &open[i]); !errors.Is(err, ErrChanged) {
			r.unread = cmp.Or(r.unread, err)
		}
	}
	maps.DeleteFunc(r.Waits, func(id int64, _ wait) bool { return !unsettled[id] })
	return nil
}

// deadlineSQL gives the policy time until after its next attempt, or leaves the line to a person.
const deadlineSQL = `
UPDATE weir.invoice_lines
   SET policy_until = CASE WHEN $2 THEN greatest(now(), $4) + interval '1 day' + $3::interval END,
       policy_note = nullif($5, '')
 WHERE id = $1`

func (r *round) settleLine(ctx context.Context, s *Stored) error {
	w, waited := r.Waits[s.ID]
	state := fmt.Sprint(s.Open(), r.config.unattended(s), s.facts.Proven, s.undecided(), r.WriteOffUpTo[s.Meter],
		waited && !r.now.Before(w.LastDay))
	resting := w.State == state && r.now.Before(w.Next) && s.Settling
	if s.mode != r.Mode || s.facts.Dividing || r.Declined[s.ID] == state || resting {
		return nil
	}
	p := &planner{Config: &r.config, feed: r.feed, budget: r.budget, progress: &r.progress}
	p.follow = func(ctx context.Context) error {
		r.followPrices(ctx)
		return r.unfollowed
	}
	s, rest, err := r.carry(ctx, p, s)
	if err != nil || s == nil || !s.Unsettled {
		return err
	}
	switch rest.then {
	case toLastDay:
		lastDay := p.open.term.PeriodEnd.Add(-day)
		w = wait{LastDay: ledger.Earlier(cmp.Or(w.LastDay, lastDay), lastDay), State: state}
		w.Next = r.now.Add((w.LastDay.Sub(r.now) / 4).Truncate(day))
		r.Waits[s.ID] = w
		rest.then = toWriteOff
		if r.now.Before(w.LastDay) && (r.config.governs(&s.Result) || s.certain().Equal(s.Open())) {
			rest.then = toNextSweep
		}
	case toLaterLine:
		rest.then = toPerson
		small := s.Open().IsPositive() && s.Open().LessThanOrEqual(r.WriteOffUpTo[s.Meter])
		if r.config.governs(&s.Result) && (small || r.now.Sub(s.End) < 2*lookBack) {
			rest.then = toNextSweep
		}
	}
	if rest.then == toWriteOff {
		rest.then, err = r.writeOff(ctx, s, rest.why)
	}
	if err != nil || rest.then == toNextRound {
		return err
	}
	r.Declined[s.ID] = state
	if waits := rest.then == toNextSweep; waits || s.Settling || rest.why != s.PolicyNote {
		_, err = r.DB.Exec(ctx, deadlineSQL, s.ID, waits, roundsPerSweep*r.Interval, w.Next, rest.why)
	}
	return machine.Wrap("note who settles an invoice line", err)
}

// writeOff writes off what is open of a line, if the policy allows all of it.
func (r *round) writeOff(ctx context.Context, s *Stored, uncarried string) (next, error) {
	plan := PlanWriteOff(s)
	limit := r.WriteOffUpTo[s.Meter]
	total := s.waived().Add(plan.Amount)
	if s.facts.Divided {
		total = total.Mul(decimal.NewFromInt(max(s.facts.Line.DivideBy, 1)))
	}
	why := fmt.Sprintf("write_off_up_to is %s, and %s", limit, s.shortfall())
	if uncarried != "" {
		why += ": " + uncarried
	}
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
	return toNextRound, r.decide(ctx, plan, why)
}
