package invoice

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// PlanCarry reads a line's invoice and the customer's subscriptions again, stores the result, and returns the decision
// to carry the usage that missed it into the current period. c.Provider must be a Feed.
func PlanCarry(ctx context.Context, c Config, s *Stored, b *Budget) (*Settlement, error) {
	feed, ok := c.Provider.(Feed)
	if !ok {
		return nil, errors.New("invoice: the provider is no Feed")
	}
	if s.mode != c.Records.Mode() {
		return refused(s, "the line is from mode "+s.mode+", and the lane's key isn't"), nil
	}
	p := &planner{surveyor: surveyor{Config: &c, progress: &progress{}, said: c.payersOnce(ctx)}, feed: feed, budget: b}
	p.subscriptions = map[string][]Subscription{}
	err := c.DB.QueryRow(ctx, progressSQL, c.Lane).Scan(&p.now, p.progress)
	if err := cmp.Or(machine.Wrap("read how far invoices are compared", err), c.Check(ctx)); err != nil {
		return nil, err
	}
	if _, err := c.followEvents(ctx, &p.Events, p.now, b); err != nil {
		return nil, err
	}
	compared, unread := p.refresh(ctx, []*Stored{s})
	found, err := reload(ctx, c.DB, s.ID)
	switch err := cmp.Or(unread, err); {
	case err != nil:
		return nil, err
	case found.ID == 0:
		return refused(s, "the usage has got its line"), nil
	case !found.Unsettled:
		return refused(&found, cmp.Or(found.Why, "the line is settled")), nil
	}
	found.facts.Line.Credited = s.credited(compared)
	return p.preview(ctx, &found)
}

func refused(s *Stored, why string) *Settlement {
	plan := PlanWriteOff(s)
	plan.Refused = why
	return plan
}

// preview gives a person's plan both costs, and warns of all that would stop the policy.
func (p *planner) preview(ctx context.Context, s *Stored) (*Settlement, error) {
	d := s.debt()
	open, err := p.openLine(ctx, s)
	if err := cmp.Or(err, p.examine(ctx, s, &d)); err != nil {
		return nil, err
	}
	plan := PlanWriteOff(s)
	plan.Amount = d.Carriable()
	plan.until = open.Closes
	obstacles := slices.Concat([]settle.Obstacle{d.Cause.Rule().Obstacle}, d.Obstacles, []settle.Obstacle{
		settle.Bars.Refuse("the difference isn't accepted usage that missed the invoice").If(plan.Amount.IsZero()),
		open.Obstacle,
	})
	if !d.Void {
		obstacles = append(obstacles, plan.quote(&d, open.Quote)...)
	}
	var warnings []string
	for _, o := range obstacles {
		if o.Refuses {
			return refused(s, o.Why), nil
		}
		if o.Why != "" && !slices.Contains(warnings, o.Why) {
			warnings = append(warnings, o.Why)
		}
	}
	plan.Warning = strings.Join(warnings, "; ")
	undrawn, err := p.draw(ctx, plan, p.now)
	plan.Refused = undrawn.Why
	return plan, err
}

// quote sets the costs that are known, and returns why the new one may be higher.
func (s *Settlement) quote(d *settle.Debt, open settle.Quote) []settle.Obstacle {
	if d.Own.Tiers != nil {
		s.OwnCost = Cost{Amount: d.OwnCost(s.Amount), Currency: d.Own.Currency}
	}
	if open.Tiers != nil {
		s.NewCost = Cost{Amount: open.AddsAtMost(s.Amount), Currency: open.Currency}
	}
	dearer := s.NewCost.Currency != s.OwnCost.Currency || s.NewCost.Amount.GreaterThan(s.OwnCost.Amount)
	return []settle.Obstacle{
		{Why: d.Own.CoveredUnlike(open.Line)},
		settle.Worst(d.Own.Unread, open.Unread, settle.Bars.Warn("it may cost more now than in its own period").If(dearer)),
	}
}
