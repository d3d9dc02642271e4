package invoice

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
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

// refresh compares some lines of an account again with what the provider says now, and stores and returns them.
func (p *planner) refresh(ctx context.Context, lines []*Stored) (compared []Result, err error) {
	q := Query{Invoice: lines[0].Invoice, Customer: lines[0].Customer, Since: lines[0].Start}
	if len(lines) > 1 {
		q.Invoice = ""
	}
	if err := p.ask(ctx, q.Customer); err != nil {
		return nil, err
	}
	compared, err = p.compareAgain(ctx, q)
	if err != nil {
		return nil, err
	}
	p.now, err = Ago(ctx, p.DB, 0)
	if err != nil {
		return nil, err
	}
	if q.Invoice != "" {
		return compared, nil
	}
	return compared, p.findGaps(ctx, []string{q.Customer})
}

// compareAgain compares and stores the lines that a query selects.
func (p *planner) compareAgain(ctx context.Context, q Query) ([]Result, error) {
	q.MaxRequests = p.budget.Max - p.budget.Used
	report, err := Compare(ctx, *p.Config, q)
	if err != nil {
		return nil, err
	}
	p.budget.Used += report.Requests
	if report.Incomplete != "" {
		return nil, errors.New(report.Incomplete)
	}
	return report.Lines, p.keepResults(ctx, report.Lines, &p.Events)
}

// credited reports whether a line's invoice has credit notes now. Its result isn't stored again once retention has
// removed its items.
func (s *Stored) credited(compared []Result) bool {
	return slices.ContainsFunc(compared, func(l Result) bool { return l.Invoice == s.Invoice && l.Credited })
}

// rivalSQL finds another line for some of the same usage that was carried or is in force, and not replaced, or a gap
// that a person has written off. In another database than the first ($8), any write-off counts, and so does this line
// with a carry that no item shows. It also tells whether another copy of the database may have been at work since.
const rivalSQL = `
SELECT EXISTS (
       SELECT FROM weir.invoice_lines o
        WHERE (o.exporter, o.mode, o.customer, o.meter) = ($1, $2, $3, $4) AND (o.invoice, o.part) <> ($5, $6) AND tstzrange(o.period_start, o.period_end) && tstzrange($7, $9)
          AND NOT o.result ? 'replaced_by' AND NOT ` + standsAloneSQL + `
          AND (o.carried <> 0 OR CASE WHEN $8 THEN o.written_off > 0
                                      WHEN o.invoice <> '' THEN NOT o.facts ? 'Why'
                                      ELSE o.written_off > 0 AND (o.decisions @? '$[*] ? (@.actor == "weir"
                                           && (@.carried != 0 || @.written_off != 0 || @.free != 0))') IS NOT TRUE END))
       OR $8 AND EXISTS (SELECT FROM weir.invoice_lines
                          WHERE (exporter, mode, customer, invoice, part) = ($1, $2, $3, $5, $6)
                            AND carries > $10 AND carried <> 0),
       EXISTS (SELECT FROM weir.home WHERE gaps && tstzrange($9, NULL))`

// examineBooks gives an account its open line, and examines the debts of some lines that refresh has compared.
func (p *planner) examineBooks(ctx context.Context, b *books, some []*Stored, compared []Result) (err error) {
	b.Open, err = p.openLine(ctx, some[0])
	if err != nil {
		return err
	}
	for i := range b.lines {
		s := &b.lines[i]
		if !slices.ContainsFunc(some, func(asked *Stored) bool { return asked.ID == s.ID }) {
			continue
		}
		d := &b.Debts[i]
		d.Credited = s.credited(compared)
		if err := p.examine(ctx, s, d); err != nil {
			return err
		}
		mayCharge := s.Missed().IsPositive() || s.Carried.IsPositive()
		if mayCharge && !b.Open.Obstacle.Refuses {
			d.Findings.Surplus, err = p.hasSurplus(ctx, s, d.SurplusSince(b.Open))
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// examine gives a debt its own line, and the findings that only the provider and the other lines show.
func (p *planner) examine(ctx context.Context, s *Stored, d *settle.Debt) error {
	rivals := make([]bool, len(p.ledger()))
	restored := make([]bool, len(p.ledger()))
	err := p.ledger().AtOnce(ctx, func(ctx context.Context, i int, part ledger.Part) error {
		return fetch.Rows(ctx, part.DB, "read invoice lines", rivalSQL,
			s.Lane, s.mode, s.Customer, s.Meter, s.Invoice, s.part(), s.Start, i > 0, s.End, s.carries).
			One(&rivals[i], &restored[i])
	})
	if err != nil {
		return err
	}
	d.Findings.RivalLine = slices.Contains(rivals, true)
	d.Findings.Restored = slices.Contains(restored, true)
	d.Findings.DatabasesUncompared = p.several() && s.facts.Shared == nil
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

// correctedSQL selects an account's latest line that has ended by $5, and has billed at least $6.
const correctedSQL = `
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4) AND invoice <> '' AND status <> 'not_compared'
   AND period_end <= $5 AND (result ->> 'invoiced')::numeric >= $6::numeric
 ORDER BY period_end + interval '0' DESC
 LIMIT 1`

// correctedLine returns settle.Debt.Corrects for a line whose usage is below 0. It has no price if there is none.
func (p *planner) correctedLine(ctx context.Context, s *Stored) (settle.Quote, error) {
	found, err := list(ctx, p.DB, correctedSQL, s.Lane, s.mode, s.Customer, s.Meter, s.Start, s.Lacks.Neg())
	if err != nil || len(found) == 0 {
		return settle.Quote{}, err
	}
	debt := found[0].debt()
	return p.ownLine(ctx, &found[0], &debt)
}

// pendingItem returns whether an invoice item that may bill a gap waits for its subscription's next invoice.
func (p *planner) pendingItem(ctx context.Context, s *Stored, d *settle.Debt) (settle.ItemState, error) {
	feed, lists := p.feed.(updateFeed)
	goesOn := slices.ContainsFunc(p.subscriptions[s.Customer], func(sub Subscription) bool {
		return sub.ID == d.Subscription && sub.Ended.IsZero()
	})
	if !lists || !goesOn || d.Cause != settle.Unprorated && d.Cause != settle.Unknown {
		return settle.NoItem, nil
	}
	if s.PolicyNote == settle.InPendingItem { // the item is no longer listed once a draft has it
		for _, draft := range p.Position.Drafts {
			if draft.Customer == s.Customer && draft.Created.After(s.End) && p.now.Sub(draft.Created) < settle.LongDraft {
				return settle.ItemPending, nil
			}
		}
	}
	return feed.Pending(ctx, s.Customer, d.Term, p.budget)
}
