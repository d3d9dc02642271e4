package invoice

import (
	"cmp"
	"context"
	"errors"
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

	// Read, as a round does.
	p, err := c.plannerForPerson(ctx, feed, b)
	if err != nil {
		return nil, err
	}
	compared, err := p.refresh(ctx, []*Stored{s})
	if err != nil {
		return nil, err
	}
	line, err := reload(ctx, c.DB, s.ID)
	switch {
	case err != nil:
		return nil, err
	case line.ID == 0:
		return refused(s, "the usage has got its line"), nil
	case !line.Unsettled:
		return refused(&line, cmp.Or(line.Why, "the line is settled")), nil
	}
	read := &books{Account: settle.Account{Debts: []settle.Debt{line.debt()}}, lines: []Stored{line}}
	if err := p.examineBooks(ctx, read, []*Stored{&line}, compared); err != nil {
		return nil, err
	}

	// Decide. Settlement.Apply writes, once the person has confirmed.
	preview := settle.PreviewCarry(read.Debts[0], *read.Open)
	if preview.Refused != "" {
		return refused(&line, preview.Refused), nil
	}
	plan := newSettlement(&line)
	plan.Amount = preview.Amount
	plan.OwnCost = Cost(preview.OwnCost)
	plan.NewCost = Cost(preview.NewCost)
	plan.Warning = strings.Join(preview.Warnings, "; ")
	plan.onto = &read.Open.Quote.Line
	plan.until = read.Open.Closes
	unsendable, err := p.makeItems(ctx, plan, p.now)
	plan.Refused = unsendable.Obstacle().Why
	return plan, err
}

// plannerForPerson returns a planner that begins with the relays' progress, and has read the events since.
func (c *Config) plannerForPerson(ctx context.Context, feed Feed, b *Budget) (*planner, error) {
	p := &planner{surveyor: surveyor{Config: c, progress: &progress{}, whoPays: c.payersOnce(ctx)}, feed: feed, budget: b}
	p.subscriptions = map[string][]Subscription{}
	if err := c.DB.QueryRow(ctx, progressSQL, c.Lane).Scan(&p.now, p.progress); err != nil {
		return nil, machine.Wrap("read how far invoices are compared", err)
	}
	if err := c.Check(ctx); err != nil {
		return nil, err
	}
	if _, err := c.followEvents(ctx, &p.Events, p.now, b); err != nil {
		return nil, err
	}
	return p, nil
}

func refused(s *Stored, why string) *Settlement {
	plan := PlanWriteOff(s)
	plan.Refused = why
	return plan
}

// PlanWriteOff returns the decision to leave a line's open difference as it is.
func PlanWriteOff(s *Stored) *Settlement {
	plan := newSettlement(s)
	if s.Unsettled {
		debt := s.debt()
		plan.Amount = debt.WriteOff("").WrittenOff
	}
	return plan
}
