package invoice

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// priceReader is a Feed that tells what usage costs. Without one, only a person carries usage.
type priceReader interface {
	// OwnLine returns the line that has billed a term, or would have.
	OwnLine(ctx context.Context, l *Line, t settle.Term, b *Budget) (settle.Line, error)
	// OpenLine returns the line that bills usage at t.End. If it can't tell the quantity, it sets t.Price.
	OpenLine(ctx context.Context, customer string, t *settle.Term, b *Budget) (settle.Line, error)
}

// planner asks the provider about one account before anything is decided.
type planner struct {
	surveyor
	feed   Feed
	budget *Budget
}

func (r *round) planner() *planner {
	s := surveyor{Config: &r.config, progress: &r.progress, now: r.now, whoPays: r.whoPays}
	s.subscriptions = map[string][]Subscription{}
	return &planner{surveyor: s, feed: r.feed, budget: r.budget}
}

// ask reads a customer's subscriptions.
func (p *planner) ask(ctx context.Context, customer string) (err error) {
	p.subscriptions[customer], err = p.feed.Subscriptions(ctx, customer, p.budget)
	return err
}

func (p *planner) prices() (priceReader, error) {
	var provider Provider = p.feed
	if v, visits := p.feed.(*visitor); visits {
		provider = v.Accounts
	}
	if reader, tells := provider.(priceReader); tells {
		return reader, nil
	}
	return nil, fmt.Errorf("%w: it doesn't read this provider's prices", settle.ErrUnclear)
}

// quote reads a line. An error that would recur isn't returned, but noted in the quote.
func (p *planner) quote(read func(priceReader) (settle.Line, error)) (q settle.Quote, err error) {
	reader, err := p.prices()
	if err == nil {
		q.Line, err = read(reader)
	}
	switch {
	case errors.Is(err, ErrPermission):
		return settle.Quote{Unknown: err.Error(), Denied: true}, nil
	case errors.Is(err, settle.ErrUnclear):
		return settle.Quote{Unknown: err.Error()}, nil
	}
	return q, err
}

// ownLine returns the line that would have billed a debt.
func (p *planner) ownLine(ctx context.Context, s *Stored, d *settle.Debt) (settle.Quote, error) {
	return p.quote(func(reader priceReader) (settle.Line, error) {
		if !d.Cause.Rule().Priced || d.Subscription == "" || s.facts.Divided || s.facts.Repriced {
			return settle.Line{}, fmt.Errorf("%w: the provider doesn't show its price", settle.ErrUnclear)
		}
		return reader.OwnLine(ctx, (*Line)(&s.facts.Line), d.Term, p.budget)
	})
}

// openLine returns the line that would bill a line's usage now.
func (p *planner) openLine(ctx context.Context, s *Stored) (*settle.Opening, error) {
	known, err := p.read(ctx, []string{s.Customer}, p.now.Add(-recent))
	if err != nil {
		return nil, err
	}
	known.namesakes = nil // a price on a deactivated meter bills no new usage
	open := known.survey(account{Customer: s.Customer, Meter: s.Meter}).Opening(p.now)
	if open.Obstacle.Refuses {
		return &open, nil
	}
	term := open.Term
	term.Price = ""
	open.Quote, err = p.quote(func(reader priceReader) (settle.Line, error) {
		return reader.OpenLine(ctx, s.Customer, &term, p.budget)
	})
	if err != nil {
		return nil, err
	}
	line := &open.Quote.Line
	quantityMatters := len(line.Tiers) > 1 || !line.Allowance.IsZero()
	providerShowsQuantity := term.Price == ""
	startKnown := term.Price == open.Price // otherwise no event has told of the price yet
	if !quantityMatters || providerShowsQuantity || !startKnown {
		return &open, nil
	}
	// The line will bill at least what has arrived, with all corrections and carries that are under way.
	_, err = p.eachEntry(ctx, open.Start, ledger.OfCustomers(s.names()), func(it *ledger.Entry) {
		within := it.Customer == s.Customer && it.Meter == s.Meter && Span{Start: open.Start, End: open.Closes}.has(it.At)
		if within && (it.Arrived() && it.Cancel == nil || it.Value.IsNegative() || it.SubjectKind == CarryKind) {
			line.Quantity = line.Quantity.Add(unitsOf(it, s.facts.Formula))
		}
	})
	return &open, err
}
