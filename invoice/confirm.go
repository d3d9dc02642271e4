package invoice

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

const (
	proofsAtOnce = 150    // lines
	itemsAtOnce  = 60_000 // that are held in memory, unless one line has more
	usualItems   = 5_000  // after so many, a portion takes no further customer
)

// dueProofsSQL returns lines whose items are due to be confirmed, and the unsettled lines of their customers.
const dueProofsSQL = `
WITH due AS MATERIALIZED (
    SELECT *
      FROM weir.invoice_lines
     WHERE prove_at <= $3 AND NOT unsettled AND exporter = $1 AND mode = $2
     ORDER BY prove_at
     LIMIT $4
)
SELECT id, prove_at, unsettled, result, facts FROM due
 UNION ALL
SELECT id, NULL, unsettled, result, facts
  FROM weir.invoice_lines
 WHERE unsettled AND exporter = $1 AND mode = $2 AND customer = ANY (ARRAY(SELECT customer FROM due))`

// postponeProofsSQL leaves a line due if its result has changed in the meantime.
const postponeProofsSQL = `
UPDATE weir.invoice_lines l
   SET prove_at = p.next
  FROM unnest($1::bigint[], $2::timestamptz[], $3::timestamptz[]) p (id, due, next)
 WHERE l.id = p.id
   AND l.prove_at = p.due`

// confirm confirms the items of the lines that are due, until a deadline. It returns whether more are due. A line is
// postponed only after its items are confirmed, so after a crash it is looked at again.
func (c *Config) confirm(ctx context.Context, by *reconcile.Reconciler, deadline time.Time) (more bool, err error) {
	now, err := Ago(ctx, c.DB, 0)
	if err != nil {
		return false, err
	}
	var refused machine.RowErrors
	for limit := 6; ; {
		rows := fetch.Rows(ctx, c.DB, "read invoice lines", dueProofsSQL, c.Lane, c.Records.Mode(), now, limit)
		proofs, err := fetch.Collect(rows, func(row pgx.CollectableRow) (*proof, error) {
			p := &proof{}
			err := row.Scan(&p.id, &p.due, &p.unsettled, &p.Result, &p.facts)
			p.Line = Line(p.facts.Line)
			return p, err
		})
		if err != nil || len(proofs) == 0 {
			return false, refused.Or(err)
		}
		if proofs, err = c.fewEnough(ctx, proofs); err != nil {
			return false, err
		}
		held, err := c.readProofs(ctx, proofs, limit > 1)
		if err != nil {
			return false, err
		}
		if held > itemsAtOnce && limit > 1 {
			limit = max(1, limit/4)
			continue
		}
		if held < itemsAtOnce/3 {
			limit = min(2*limit, proofsAtOnce)
		}
		if err := refused.Keep(c.applyProofs(ctx, by, proofs, now)); err != nil {
			return false, err
		}
		if time.Now().After(deadline) {
			return true, refused.Or(nil)
		}
	}
}

// recentItemsSQL counts up to $3 items of the customers $1 that were enqueued since $2.
const recentItemsSQL = `
SELECT count(*)
  FROM unnest($1::text[]) name, LATERAL (
       SELECT FROM weir.outbox o
        WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext(name) AND o.inserted_at >= $2
        LIMIT $3) o`

// fewEnough leaves the lines of the first customers, so that a portion is seldom read in vain.
func (c *Config) fewEnough(ctx context.Context, proofs []*proof) ([]*proof, error) {
	taken := map[string]bool{}
	var items int
	for _, p := range proofs {
		if taken[p.Customer] || p.unsettled || items >= usualItems {
			continue
		}
		n, err := fetch.Value[int](ctx, c.DB, "count items", recentItemsSQL, p.names(), p.Start, usualItems)
		if err != nil {
			return nil, err
		}
		taken[p.Customer] = true
		items += n
	}
	return slices.DeleteFunc(proofs, func(p *proof) bool { return !taken[p.Customer] }), nil
}

// readProofs gives lines their items, and counts those that wait. If it is bounded, it gives up above itemsAtOnce. No
// item waits for one line while another that has it is unsettled.
func (c *Config) readProofs(ctx context.Context, proofs []*proof, bounded bool) (held int, err error) {
	named := map[[2]string][]*proof{} // by customer and meter
	var names []string
	var starts []time.Time
	var lines []*Result
	for _, p := range proofs {
		lines = append(lines, &p.Result)
		for _, name := range p.names() {
			key := [2]string{name, p.Meter}
			named[key] = append(named[key], p)
		}
		if !p.unsettled {
			names = append(names, p.names()...)
			starts = append(starts, p.Start)
		}
	}
	items := ledger.OfCustomers(ledger.Names(names))
	forgotten, err := c.eachRun(ctx, ledger.Earlier(starts...), items, lineRuns(lines, true), func(e *ledger.Entry) {
		if e.Kind != ledger.Used || e.Lacking != "" || bounded && held > itemsAtOnce {
			return
		}
		lines := named[[2]string{e.Customer, e.Meter}]
		has := func(p *proof) bool { return Span{Start: p.Start, End: p.End}.has(e.At) }
		disputed := slices.ContainsFunc(lines, func(p *proof) bool { return p.unsettled && has(p) })
		e.Payload = nil
		for _, p := range lines {
			if !has(p) {
				continue
			}
			p.add(e)
			if waits(e) && !disputed {
				p.waiting = append(p.waiting, e)
				held++
			}
			p.disputed = p.disputed || disputed
		}
	})
	for _, p := range proofs {
		p.unclear = p.unclear || !p.Start.After(forgotten)
	}
	return held, err
}

func (c *Config) applyProofs(ctx context.Context, by *reconcile.Reconciler, proofs []*proof, now time.Time) error {
	var items []*ledger.Entry
	var ids []int64
	var due, next []*time.Time
	var refused machine.RowErrors
	levels := map[string]bool{}
	for _, p := range proofs {
		if p.unsettled {
			continue
		}
		offered := append(p.proven(), p.lapsed(now)...)
		items = append(items, offered...)
		levels[p.Meter] = levels[p.Meter] || p.facts.Formula == reconcile.Last
		ids = append(ids, p.id)
		due = append(due, p.due)
		next = append(next, p.next(now, len(offered) > 0 || p.disputed))
		p.waiting = nil
		if len(items) >= usualItems {
			if err := refused.Keep(by.ConfirmInvoiced(ctx, items, levels)); err != nil {
				return err
			}
			items = nil
		}
	}
	if err := refused.Keep(by.ConfirmInvoiced(ctx, items, levels)); err != nil {
		return err
	}
	_, err := c.DB.Exec(ctx, postponeProofsSQL, ids, due, next)
	return refused.Or(machine.Wrap("note the lines whose items are confirmed", err))
}
