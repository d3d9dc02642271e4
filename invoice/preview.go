package invoice

import (
	"cmp"
	"context"
	"errors"

	"github.com/weir-relay/weir/machine"
)

// PlanCarry reads a line's invoice and the customer's subscriptions again, stores the result, and returns the decision
// to carry the usage that missed it into the current period. c.Provider must be a Feed.
func PlanCarry(ctx context.Context, c Config, s *Stored, b *Budget) (*Settlement, error) {
	feed, ok := c.Provider.(Feed)
	if !ok {
		return nil, errors.New("invoice: the provider is no Feed")
	}
	p := &planner{Config: &c, feed: feed, budget: b, progress: &progress{}}
	if err := c.DB.QueryRow(ctx, progressSQL, c.Lane).Scan(nil, p.progress); err != nil {
		return nil, machine.Wrap("read how far invoices are compared", err)
	}
	p.follow = func(ctx context.Context) error { return p.progress.Prices.follow(ctx, feed, p.now, b) }
	plan, err := p.planCarry(ctx, s, false)
	if err != nil || plan.Refused != "" {
		return plan, err
	}
	plan.Refused, err = p.pending(ctx, plan.line)
	if err == nil && plan.Refused == "" && plan.line.ReplacedBy == "" {
		err = p.quote(ctx, plan)
	}
	if err != nil || plan.Refused != "" {
		return plan, err
	}
	return plan, c.draw(ctx, plan, p.now)
}

// quote gives a person's plan both costs, and warns of all that would stop the policy.
func (p *planner) quote(ctx context.Context, plan *Settlement) error {
	s := plan.line
	open, failed := p.openLine(ctx, s)
	if failed == nil {
		plan.NewCost = Cost{Amount: open.AddsAtMost(plan.Amount), Currency: open.Currency}
	}
	rest := plan.Amount
	for _, d := range s.debts(plan.Amount) {
		own, err := p.ownLine(ctx, s, d)
		failed = cmp.Or(failed, err)
		plan.warn(unproven[d.Origin])
		if err == nil && cmp.Or(plan.OwnCost.Currency, own.Currency) == own.Currency {
			plan.OwnCost = Cost{Amount: plan.OwnCost.Amount.Add(own.Adds(d.Amount)), Currency: own.Currency}
			plan.warn(covered(own, open))
			rest = rest.Sub(d.Amount)
		}
	}
	if !rest.IsZero() {
		plan.OwnCost = Cost{}
	}
	switch {
	case unreadable(failed):
		plan.warn(failed.Error())
	case failed != nil:
		return failed
	case plan.NewCost.Currency != plan.OwnCost.Currency, plan.NewCost.Amount.GreaterThan(plan.OwnCost.Amount):
		plan.warn("it may cost more now than in its own period")
	}
	return nil
}
