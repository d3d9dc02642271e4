package invoice

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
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

// debtsSQL also selects the write-offs that may count towards a period's limit, and the lines that got a carry.
const debtsSQL = `
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4)
   AND (` + openSQL + ` OR review_until > now()
        OR (written_off <> 0 OR facts -> 'Gap' ? 'carried_in') AND period_end > now() - interval '15 months')
 ORDER BY period_start, id`

// books is an account as package settle needs it, together with the stored lines that it was read from.
type books struct {
	settle.Account
	lines []Stored // for each of Account.Debts
}

// readBooks reads an account from the database, without a request to the provider.
func (r *round) readBooks(ctx context.Context, of account) (*books, error) {
	lines, err := list(ctx, r.DB, debtsSQL, r.Lane, r.Mode, of.Customer, of.Meter)
	if err != nil {
		return nil, err
	}
	b := &books{lines: lines}
	b.EventsRead = r.Events.known().End
	// Usage that no invoice bills is a debt. So an account only fails to balance if invoices bill more than its usage.
	b.Unbalanced = slices.ContainsFunc(lines, func(s Stored) bool { return s.Unsettled && s.hasCause(MoreAtProvider) })
	for i := range lines {
		s := &lines[i]
		s.unbalanced = b.Unbalanced
		b.CountsEvents = s.facts.Formula == reconcile.Count

		d := s.debt()
		d.LastDay = r.Waits[s.ID].LastDay
		d.Findings.Final = !s.Unsettled && !s.provisional
		d.Findings.EventsComing = r.Events.coming(s.End, r.now)
		d.Findings.EventsKnown = r.Events.known().Has(s.Start)
		d.Findings.Unsent = s.hasCause(Unsent) && r.config.hasPolicy(s.Meter)
		if !d.Lined || s.facts.Line.Void {
			d.Findings.BeforeUpgrade = r.predates(cmp.Or(d.Closes, r.now))
		}
		b.Debts = append(b.Debts, d)
	}
	return b, nil
}

// readBooksAnew is readBooks after the provider was asked about some lines. Their debts get their prices, and the
// account gets its open line.
func (r *round) readBooksAnew(ctx context.Context, p *planner, of account, some []*Stored) (*books, error) {
	r.followEvents(ctx)
	if r.eventsErr != nil {
		return nil, r.eventsErr
	}
	compared, err := p.refresh(ctx, some)
	if err != nil {
		return nil, err
	}
	b, err := r.readBooks(ctx, of)
	if err != nil {
		return nil, err
	}
	if err := p.examineBooks(ctx, b, some, compared); err != nil {
		return nil, err
	}
	return b, nil
}
