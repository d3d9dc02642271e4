package invoice

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/debts"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/events"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/gaps"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// PlanCarry reads a line's invoice and the customer's subscriptions again, stores the result, and returns the decision
// to carry the usage that missed it into the current period.
func PlanCarry(ctx context.Context, c scope.Config, s *store.Stored, budget *feeds.Budget) (*store.Settlement, error) {
	if s.Mode != c.Records.Mode() {
		return store.Refuse(s, "the invoice is from "+s.Mode+" mode, but the lane's API key is for another mode"), nil
	}

	// Read, as a round does.
	p, err := plannerForPerson(ctx, &c, budget)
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
		return store.Refuse(s, "an invoice line now covers this usage"), nil
	case !line.Unsettled:
		return store.Refuse(&line, cmp.Or(line.Why, "the line is settled")), nil
	}
	b, err := examineForPerson(ctx, p, []store.Stored{line}, compared)
	if err == nil && len(b.Open.Others) > 0 {
		b, err = examineWithPartners(ctx, p, line)
	}
	if err != nil {
		return nil, err
	}

	// Decide. Settlement.Apply writes, once the person has confirmed.
	var first *store.Settlement
	for _, preview := range settle.PreviewCarry(b.Account, 0) {
		plan, err := store.PlanPreviewed(ctx, &c, &b.Lines[preview.Debt], preview, b.OpenFor(preview.Debt), p.Now)
		switch {
		case err != nil:
			return nil, err
		case first == nil:
			first = plan
		default:
			first.Include(plan)
		}
		if first.Refused != "" {
			break
		}
	}
	return first, nil
}

// examineForPerson returns the books of some lines that were just compared.
func examineForPerson(ctx context.Context, p *debts.Planner, lines []store.Stored, compared []verdict.Result) (*debts.Books, error) {
	b := &debts.Books{Lines: lines}
	var all []*store.Stored
	for i := range lines {
		b.Debts = append(b.Debts, lines[i].Debt())
		all = append(all, &lines[i])
	}
	return b, p.ExamineBooks(ctx, b, all, compared)
}

// examineWithPartners returns the books of a line, and after it of its account's other unsettled lines.
func examineWithPartners(ctx context.Context, p *debts.Planner, line store.Stored) (*debts.Books, error) {
	others, err := store.ListDebts(ctx, p.DB, p.Lane, line.Mode, verdict.Account{Customer: line.Customer, Meter: line.Meter})
	if err != nil {
		return nil, err
	}
	others = slices.DeleteFunc(others, func(o store.Stored) bool { return o.ID == line.ID || !o.Unsettled })
	lines := append([]store.Stored{line}, others...)
	since := slices.MinFunc(lines, func(a, b store.Stored) int { return a.Start.Compare(b.Start) }).Start
	compared, err := p.CompareAgain(ctx, feeds.Query{Customer: line.Customer, Since: since})
	for i := 0; i < len(lines) && err == nil; i++ {
		lines[i], err = store.Reload(ctx, p.DB, lines[i].ID)
	}
	if err != nil {
		return nil, err
	}
	return examineForPerson(ctx, p, lines, compared)
}

// plannerForPerson returns a planner that begins with the relays' progress, and has read the events since.
func plannerForPerson(ctx context.Context, c *scope.Config, b *feeds.Budget) (*debts.Planner, error) {
	saved, now, err := progress.Read(ctx, c)
	if err != nil {
		return nil, err
	}
	p := &debts.Planner{Surveyor: gaps.NewSurveyor(c, saved, b, now, gaps.PayersOnce(ctx, c))}
	if err := c.Check(ctx); err != nil {
		return nil, err
	}
	if _, err := events.Follow(ctx, c, &p.Events, p.Now, b); err != nil {
		return nil, err
	}
	return p, nil
}
