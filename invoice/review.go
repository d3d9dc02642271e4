package invoice

import (
	"cmp"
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
	compared, unread := p.compareAgain(ctx, q)
	p.now, err = Ago(ctx, p.DB, 0)
	if err := cmp.Or(unread, err); err != nil || q.Invoice != "" {
		return compared, err
	}
	return compared, p.unlined(ctx, []string{q.Customer})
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
	return report.Lines, p.store(ctx, report.Lines, &p.Events)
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

// examine gives a debt its own line, and the obstacles that only the provider and the other lines show.
func (p *planner) examine(ctx context.Context, s *Stored, d *settle.Debt) error {
	rivals := make([]bool, len(p.ledger()))
	copies := make([]bool, len(p.ledger()))
	failed := p.ledger().AtOnce(ctx, func(ctx context.Context, i int, part ledger.Part) error {
		return fetch.Rows(ctx, part.DB, "read invoice lines", rivalSQL,
			s.Lane, s.mode, s.Customer, s.Meter, s.Invoice, s.part(), s.Start, i > 0, s.End, s.carries).
			One(&rivals[i], &copies[i])
	})
	var pending bool
	var unread error
	goesOn := func(sub Subscription) bool { return sub.ID == d.Subscription && sub.Ended.IsZero() }
	feed, lists := p.feed.(updateFeed)
	if lists && d.Cause == settle.Unprorated && slices.ContainsFunc(p.subscriptions[s.Customer], goesOn) {
		pending, unread = feed.Pending(ctx, s.Customer, d.Term, p.budget)
	}
	d.Obstacles = append(d.Obstacles,
		settle.Doubts.Refuse("the line can no longer be compared with the total of all databases").
			If(p.several() && s.facts.Shared == nil),
		settle.Doubts.Warn("a restore or failover may have lost the record of an earlier carry: "+
			"check with weir reconcile that the provider has no more than weir sent").
			If(slices.Contains(copies, true) && settle.Worst(d.Obstacles...).Effect != settle.Bars),
		settle.Bars.Refuse("another line bills the same meter in this period").If(slices.Contains(rivals, true) && !d.Void),
		settle.Suspends.Refuse("the change of its price has left an invoice item, which waits for the next invoice").
			If(pending))
	own, err := p.ownLine(ctx, s, d)
	d.Own = &own
	return cmp.Or(failed, unread, err)
}
