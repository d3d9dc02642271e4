package debts

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/compare"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/gaps"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// Planner asks the provider about one account before anything is decided.
type Planner struct{ *gaps.Surveyor }

// Refresh compares some lines of an account again with what the provider says now, and stores and returns them.
func (p *Planner) Refresh(ctx context.Context, lines []*store.Stored) (compared []verdict.Result, err error) {
	q := feeds.Query{Invoice: lines[0].Invoice, Customer: lines[0].Customer, Since: lines[0].Start}
	if len(lines) > 1 {
		q.Invoice = ""
	}
	if err := p.Ask(ctx, q.Customer); err != nil {
		return nil, err
	}
	compared, err = p.CompareAgain(ctx, q)
	if err != nil {
		return nil, err
	}
	p.Now, err = scope.Ago(ctx, p.DB, 0)
	if err != nil {
		return nil, err
	}
	if q.Invoice != "" {
		return compared, nil
	}
	return compared, p.FindGaps(ctx, []string{q.Customer})
}

// CompareAgain compares and stores the lines that a query selects.
func (p *Planner) CompareAgain(ctx context.Context, q feeds.Query) ([]verdict.Result, error) {
	q.MaxRequests = p.Budget.Max - p.Budget.Used
	report, err := compare.Invoices(ctx, p.Config, q)
	if err != nil {
		return nil, err
	}
	p.Budget.Used += report.Requests
	if report.Incomplete != "" {
		return nil, errors.New(report.Incomplete)
	}
	return report.Lines, store.Keep(ctx, p.Config, report.Lines, &p.Events)
}

// credited reports whether a line's invoice has credit notes now. Its result isn't stored again once retention has
// removed its items.
func credited(s *store.Stored, compared []verdict.Result) bool {
	return slices.ContainsFunc(compared, func(l verdict.Result) bool { return l.Invoice == s.Invoice && l.Credited })
}

// ExamineBooks gives an account its open line, and examines the debts of some lines that Refresh has compared.
func (p *Planner) ExamineBooks(ctx context.Context, b *Books, some []*store.Stored, compared []verdict.Result) (err error) {
	intended, err := periods.Intended(ctx, p.DB, p.Lane)
	if err != nil {
		return err
	}
	meant := func(subscriptions, prices [2]string) bool { return intended(some[0].Customer, subscriptions, prices) }
	b.Open, err = p.openLine(ctx, some[0], meant)
	if err != nil {
		return err
	}
	for i := range b.Lines {
		s := &b.Lines[i]
		if !includes(some, s) {
			continue
		}
		d := &b.Debts[i]
		d.Credited = credited(s, compared)
		if err := p.examine(ctx, s, d, b.Open, meant); err != nil {
			return err
		}
		mayCharge := s.Missed().IsPositive() || s.Carried.IsPositive()
		if mayCharge && !b.Open.Obstacle.Refuses {
			d.Findings.Surplus, err = p.HasSurplus(ctx, s, d.SurplusSince(b.OpenFor(i)))
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// examine gives a debt its own line, and the findings that only the provider and the other lines show.
func (p *Planner) examine(ctx context.Context, s *store.Stored, d *settle.Debt, open *settle.Opening, meant settle.Meant) error {
	missed, err := p.missedItems(ctx, s)
	if err != nil {
		return err
	}
	if err := p.findRivals(ctx, s, d, missed, open, meant); err != nil {
		return err
	}
	if err := p.findHold(ctx, d, missed); err != nil {
		return err
	}
	d.Findings.DatabasesUncompared = p.Several() && s.Facts.Shared == nil
	d.Findings.Item, err = p.pendingItem(ctx, s, d)
	if err != nil {
		return err
	}
	own, err := p.ownLine(ctx, s, d)
	if err != nil {
		return err
	}
	d.Own = &own
	if d.Findings.BelowZero {
		d.Corrects, err = p.correctedLine(ctx, s)
	}
	return err
}

// correctedLine returns settle.Debt.Corrects for a line whose usage is below 0. It has no price if there is none.
func (p *Planner) correctedLine(ctx context.Context, s *store.Stored) (settle.Quote, error) {
	found, err := store.FindCorrected(ctx, p.DB, s)
	if found == nil {
		return settle.Quote{}, err
	}
	debt := found.Debt()
	return p.ownLine(ctx, found, &debt)
}

// pendingItem returns whether an invoice item that may bill a gap waits for its subscription's next invoice.
func (p *Planner) pendingItem(ctx context.Context, s *store.Stored, d *settle.Debt) (settle.ItemState, error) {
	feed, lists := p.Provider.(feeds.UpdateFeed)
	goesOn := slices.ContainsFunc(p.Subscriptions[s.Customer], func(sub feeds.Subscription) bool {
		return sub.ID == d.Subscription && sub.Ended.IsZero()
	})
	if !lists || !goesOn || d.Cause != settle.Unprorated && d.Cause != settle.Unknown {
		return settle.NoItem, nil
	}
	if s.PolicyNote == settle.InPendingItem { // the item is no longer listed once a draft has it
		for _, draft := range p.Position.Drafts {
			if draft.Customer == s.Customer && draft.Created.After(s.End) && p.Now.Sub(draft.Created) < settle.LongDraft {
				return settle.ItemPending, nil
			}
		}
	}
	return feed.Pending(ctx, s.Customer, d.Term, p.Budget)
}
