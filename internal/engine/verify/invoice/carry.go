package invoice

import (
	"cmp"
	"context"
	"errors"

	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/feeds"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/internal/debts"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/internal/events"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/internal/gaps"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/scope"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/store"
)

// PlanCarry reads a line's invoice and the customer's subscriptions again, stores the result, and returns the decision
// to carry the usage that missed it into the current period. c.Provider must be a Feed.
func PlanCarry(ctx context.Context, c scope.Config, s *store.Stored, b *feeds.Budget) (*store.Settlement, error) {
	feed, ok := c.Provider.(feeds.Feed)
	if !ok {
		return nil, errors.New("invoice: the provider is no Feed")
	}
	if s.Mode != c.Records.Mode() {
		return store.Refuse(s, "the line is from mode "+s.Mode+", and the lane's key isn't"), nil
	}

	// Read, as a round does.
	p, err := plannerForPerson(ctx, &c, feed, b)
	if err != nil {
		return nil, err
	}
	compared, err := p.Refresh(ctx, []*store.Stored{s})
	if err != nil {
		return nil, err
	}
	line, err := store.Reload(ctx, c.DB, s.ID)
	switch {
	case err != nil:
		return nil, err
	case line.ID == 0:
		return store.Refuse(s, "the usage has got its line"), nil
	case !line.Unsettled:
		return store.Refuse(&line, cmp.Or(line.Why, "the line is settled")), nil
	}
	read := &debts.Books{Account: settle.Account{Debts: []settle.Debt{line.Debt()}}, Lines: []store.Stored{line}}
	if err := p.ExamineBooks(ctx, read, []*store.Stored{&line}, compared); err != nil {
		return nil, err
	}

	// Decide. Settlement.Apply writes, once the person has confirmed.
	preview := settle.PreviewCarry(read.Debts[0], *read.Open)
	return store.PlanPreviewed(ctx, &c, &line, preview, read.Open, p.Now)
}

// plannerForPerson returns a planner that begins with the relays' progress, and has read the events since.
func plannerForPerson(ctx context.Context, c *scope.Config, feed feeds.Feed, b *feeds.Budget) (*debts.Planner, error) {
	saved, now, err := progress.Read(ctx, c)
	if err != nil {
		return nil, err
	}
	p := &debts.Planner{Surveyor: gaps.NewSurveyor(c, saved, feed, b, now, gaps.PayersOnce(ctx, c))}
	if err := c.Check(ctx); err != nil {
		return nil, err
	}
	if _, err := events.Follow(ctx, c, &p.Events, p.Now, b); err != nil {
		return nil, err
	}
	return p, nil
}
