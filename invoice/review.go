package invoice

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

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
                                      ELSE o.written_off > 0 AND (o.decisions @> '[{"actor": "weir"}]') IS NOT TRUE END))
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
		b.Debts[i].Credited = s.credited(compared)
		if err := p.examine(ctx, s, &b.Debts[i]); err != nil {
			return err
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
	d.Findings.PendingItem, err = p.hasPendingItem(ctx, s.Customer, d)
	if err != nil {
		return err
	}
	own, err := p.ownLine(ctx, s, d)
	if err != nil {
		return err
	}
	d.Own = &own
	return nil
}

// hasPendingItem reports whether an invoice item that may bill a debt waits for its subscription's next invoice.
func (p *planner) hasPendingItem(ctx context.Context, customer string, d *settle.Debt) (bool, error) {
	feed, lists := p.feed.(updateFeed)
	goesOn := slices.ContainsFunc(p.subscriptions[customer], func(sub Subscription) bool {
		return sub.ID == d.Subscription && sub.Ended.IsZero()
	})
	if !lists || !goesOn || d.Cause != settle.Unprorated {
		return false, nil
	}
	return feed.Pending(ctx, customer, d.Term, p.budget)
}
