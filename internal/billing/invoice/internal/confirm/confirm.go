package confirm

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

const (
	proofsAtOnce = 150    // lines
	ItemsAtOnce  = 60_000 // that are held in memory, about
	usualItems   = 5_000  // after so many, a portion takes no further customer
)

// dueProofsSQL returns lines whose items are due to be confirmed, each with the unsettled lines of its account. The
// expressions keep the planner from reading all of a lane's lines for each portion.
const dueProofsSQL = `
WITH due AS MATERIALIZED (
    SELECT *
      FROM weir.invoice_lines
     WHERE prove_at <= $3 AND NOT unsettled AND exporter || '' = $1 AND mode || '' = $2
     ORDER BY prove_at
     LIMIT $4
), disputes AS MATERIALIZED (
    SELECT customer, meter, jsonb_agg(facts -> 'Line') AS lines
      FROM weir.invoice_lines
     WHERE unsettled AND exporter || '' = $1 AND mode || '' = $2 AND customer || '' = ANY (ARRAY(SELECT customer FROM due))
     GROUP BY 1, 2
)
SELECT id, prove_at, result, facts, lines FROM due LEFT JOIN disputes USING (customer, meter)`

// postponeProofsSQL leaves a line due if its result has changed in the meantime.
const postponeProofsSQL = `
UPDATE weir.invoice_lines l
   SET prove_at = p.next
  FROM unnest($1::bigint[], $2::timestamptz[], $3::timestamptz[]) p (id, due, next)
 WHERE l.id = p.id
   AND l.prove_at = p.due`

// Due confirms the items of the lines that are due, until a deadline. It returns whether more are due. A line is
// postponed only after its items are confirmed, so after a crash it is looked at again.
func Due(ctx context.Context, c *scope.Config, by *reconcile.Reconciler, deadline time.Time, mostHeld int) (more bool, err error) {
	all := &confirmation{Config: c, by: by, deadline: deadline, mostHeld: mostHeld}
	all.now, err = scope.Ago(ctx, c.DB, 0)
	for err == nil && !more {
		err = all.load(ctx)
		if len(all.proofs) == 0 { // also after an error
			break
		}
		err = scope.InOrder(ctx, all.trim, all.read, all.apply)
		more = time.Now().After(deadline)
	}
	return more, all.refused.Or(err)
}

// confirmation works on one portion of the due lines at a time.
type confirmation struct {
	*scope.Config
	by       *reconcile.Reconciler
	deadline time.Time
	mostHeld int // items in memory
	now      time.Time
	refused  stuckrows.RowErrors

	proofs    []*proof
	mostWait  bool      // of their items, for confirmation
	forgotten time.Time // up to then, items may have been removed
}

func (c *confirmation) load(ctx context.Context) (err error) {
	rows := fetch.Rows(ctx, c.DB, "read invoice lines", dueProofsSQL, c.Lane, c.Records.Mode(), c.now, proofsAtOnce)
	c.proofs, err = fetch.Collect(rows, func(row pgx.CollectableRow) (*proof, error) {
		p := &proof{}
		err := row.Scan(&p.id, &p.due, &p.Result, &p.Facts, &p.disputes)
		p.Line = feeds.Line(p.Facts.Line)
		return p, err
	})
	return err
}

// recentItemsSQL counts the latest $3 items of the customers $1 that were enqueued since $2. Of one in 16, it looks up
// whether it waits for confirmation, and returns how many do and how many don't.
const recentItemsSQL = `
SELECT count(*), count(*) FILTER (WHERE waits), count(*) FILTER (WHERE NOT waits)
  FROM unnest($1::text[]) name, LATERAL (
       (SELECT CASE WHEN hashint8(o.id) % 16 = 0 THEN (SELECT state = 'accepted' FROM weir.deliveries WHERE id = o.id) END AS waits
          FROM weir.outbox o
         WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext(name) AND o.inserted_at >= $2
         ORDER BY o.inserted_at DESC
         LIMIT $3)
        UNION ALL
       SELECT CASE WHEN hashint8(k.id + n) % 16 = 0 THEN n <= k.unconfirmed END
         FROM weir.packs k, generate_series(1, k.items) n
        WHERE hashtext(k.customer) = hashtext(name) AND k.inserted_until >= $2
        LIMIT $3) o`

// trim leaves the lines of the first customers, so that a portion is seldom read in vain.
func (c *confirmation) trim(ctx context.Context) error {
	taken := map[string]bool{}
	var items, moreWaiting atomic.Int64
	for _, p := range c.proofs {
		if taken[p.Customer] || items.Load() >= usualItems {
			continue
		}
		taken[p.Customer] = true
		err := c.Ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
			var all, waiting, others int64
			err := fetch.Rows(ctx, d.DB, "count items", recentItemsSQL, p.Names(), p.Start, usualItems).One(&all, &waiting, &others)
			items.Add(all)
			moreWaiting.Add(waiting - others)
			return err
		})
		if err != nil {
			return err
		}
	}
	c.proofs = slices.DeleteFunc(c.proofs, func(p *proof) bool { return !taken[p.Customer] })
	c.mostWait = moreWaiting.Load() >= 0
	return nil
}

// read gives the lines their items. While too many wait, it drops the last line, which stays due. Of a single
// line with so many, it only notes when they were enqueued.
func (c *confirmation) read(ctx context.Context) (err error) {
	byName := map[string][]int{} // the indexes of a customer's proofs
	var starts []time.Time
	var lines []*verdict.Result
	for i, p := range c.proofs {
		lines = append(lines, &p.Result)
		starts = append(starts, p.Start)
		for _, name := range ledger.Names(p.Names()) {
			byName[name] = append(byName[name], i)
		}
	}
	var runs *ledger.Runs
	if !c.mostWait || c.Several() { // an item that waits is fetched anyway, so adding it up first would read it twice
		runs = verdict.Runs(lines, true)
	}
	since := ledger.Earlier(starts...)
	items := ledger.OfCustomers(slices.Sorted(maps.Keys(byName))).StampedSince(since)
	held := 0
	c.forgotten, err = c.EachRun(ctx, since, items, runs, func(e *ledger.Entry) {
		e.Payload = nil
		for _, i := range byName[e.Customer] {
			if i < len(c.proofs) {
				p := c.proofs[i]
				held -= len(p.waiting)
				p.add(e)
				held += len(p.waiting)
			}
		}
		if last := len(c.proofs) - 1; held > c.mostHeld && last > 0 {
			held -= len(c.proofs[last].waiting)
			c.proofs[last].waiting = nil
			c.proofs = c.proofs[:last]
		} else if held > c.mostHeld {
			held = 0
			c.proofs[0].release()
		}
	})
	return err
}

func (c *confirmation) apply(ctx context.Context) error {
	if p := c.proofs[0]; p.released != nil {
		return c.applyInParts(ctx, p)
	}
	var items []*ledger.Entry
	var ids []int64
	var due, next []*time.Time
	levels := map[string]bool{}
	for i, p := range c.proofs {
		offered := append(p.proven(c.forgotten), p.lapsed(c.now)...)
		items = append(items, offered...)
		levels[p.Meter] = levels[p.Meter] || p.Facts.Formula == ledger.Last
		ids = append(ids, p.id)
		due = append(due, p.due)
		next = append(next, p.next(c.now, len(offered) > 0 || slices.ContainsFunc(p.disputes, p.Span().Overlaps)))
		p.waiting = nil
		if len(items) < usualItems && i < len(c.proofs)-1 {
			continue
		}
		if err := c.refused.Keep(c.by.ConfirmInvoiced(ctx, items, levels)); err != nil {
			return err
		}
		items = nil
	}
	_, err := c.DB.Exec(ctx, postponeProofsSQL, ids, due, next)
	return fetch.Wrap("note the lines whose items are confirmed", err)
}
