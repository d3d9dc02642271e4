package invoice

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

const (
	proofsAtOnce = 150    // lines
	itemsAtOnce  = 60_000 // that are held in memory, about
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

// confirm confirms the items of the lines that are due, until a deadline. It returns whether more are due. A line is
// postponed only after its items are confirmed, so after a crash it is looked at again.
func (c *Config) confirm(ctx context.Context, by *reconcile.Reconciler, deadline time.Time, mostHeld int) (more bool, err error) {
	all := &confirmation{Config: c, by: by, deadline: deadline, mostHeld: mostHeld}
	all.now, err = Ago(ctx, c.DB, 0)
	for err == nil && !more {
		err = all.load(ctx)
		if len(all.proofs) == 0 { // also after an error
			break
		}
		err = inOrder(ctx, all.trim, all.read, all.apply)
		more = time.Now().After(deadline)
	}
	return more, all.refused.Or(err)
}

// confirmation works on one portion of the due lines at a time.
type confirmation struct {
	*Config
	by       *reconcile.Reconciler
	deadline time.Time
	mostHeld int // items in memory
	now      time.Time
	refused  machine.RowErrors

	proofs    []*proof
	mostWait  bool      // of their items, for confirmation
	forgotten time.Time // up to then, items may have been removed
}

func (c *confirmation) load(ctx context.Context) (err error) {
	rows := fetch.Rows(ctx, c.DB, "read invoice lines", dueProofsSQL, c.Lane, c.Records.Mode(), c.now, proofsAtOnce)
	c.proofs, err = fetch.Collect(rows, func(row pgx.CollectableRow) (*proof, error) {
		p := &proof{}
		err := row.Scan(&p.id, &p.due, &p.Result, &p.facts, &p.disputes)
		p.Line = Line(p.facts.Line)
		return p, err
	})
	return err
}

// recentItemsSQL counts the latest $3 items of the customers $1 that were enqueued since $2. Of one in 16, it looks up
// whether it waits for confirmation, and returns how many do and how many don't.
const recentItemsSQL = `
SELECT count(*), count(*) FILTER (WHERE waits), count(*) FILTER (WHERE NOT waits)
  FROM unnest($1::text[]) name, LATERAL (
       SELECT CASE WHEN hashint8(o.id) % 16 = 0 THEN (SELECT state = 'accepted' FROM weir.deliveries WHERE id = o.id) END AS waits
         FROM weir.outbox o
        WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext(name) AND o.inserted_at >= $2
        ORDER BY o.inserted_at DESC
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
		err := c.ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
			var all, waiting, others int64
			err := fetch.Rows(ctx, d.DB, "count items", recentItemsSQL, p.names(), p.Start, usualItems).One(&all, &waiting, &others)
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
	var lines []*Result
	for i, p := range c.proofs {
		lines = append(lines, &p.Result)
		starts = append(starts, p.Start)
		for _, name := range ledger.Names(p.names()) {
			byName[name] = append(byName[name], i)
		}
	}
	var runs *ledger.Runs
	if !c.mostWait || c.several() { // an item that waits is fetched anyway, so adding it up first would read it twice
		runs = lineRuns(lines, true)
	}
	since := ledger.Earlier(starts...)
	items := ledger.OfCustomers(slices.Sorted(maps.Keys(byName))).StampedSince(since)
	held := 0
	c.forgotten, err = c.eachRun(ctx, since, items, runs, func(e *ledger.Entry) {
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
		levels[p.Meter] = levels[p.Meter] || p.facts.Formula == reconcile.Last
		ids = append(ids, p.id)
		due = append(due, p.due)
		next = append(next, p.next(c.now, len(offered) > 0 || slices.ContainsFunc(p.disputes, p.span().overlaps)))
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
	return machine.Wrap("note the lines whose items are confirmed", err)
}

// proof is a stored line, and the items of its period. It asks what the provider has counted, not what is owed.
type proof struct {
	Result
	id       int64
	due      *time.Time // weir.invoice_lines.prove_at
	disputes []Span     // of the unsettled lines of its account

	sent    ledger.Total    // of the accepted items that may be on the line
	unclear bool            // so may one that isn't accepted, which could make up for a missing one
	waiting []*ledger.Entry // those that aren't confirmed, unless they are disputed

	// released counts the waiting items that were too many to hold, by the minute in which they were enqueued.
	released map[time.Time]int
}

// waits reports whether an entry, its cancellation, or perhaps a twin of it, waits for confirmation.
func waits(e *ledger.Entry) bool {
	return e != nil && (e.State == machine.Accepted || e.Copied && e.State == machine.Confirmed || waits(e.Cancel))
}

// mayHave reports whether an item may have reached the provider before the line was fixed.
func (p *proof) mayHave(e *ledger.Entry) bool {
	return e != nil && e.State != machine.Rejected && !neverSent(e) && !fate(e, &p.Line).sure
}

// awaits reports whether an item of the line's period waits for confirmation, and isn't disputed.
func (p *proof) awaits(e *ledger.Entry) bool {
	return waits(e) && !slices.ContainsFunc(p.disputes, func(s Span) bool { return s.has(e.At) })
}

// add adds an item of the line's customer, if it is of the line's period.
func (p *proof) add(e *ledger.Entry) {
	if e.Meter != p.Meter || !p.span().has(e.At) {
		return
	}
	if p.awaits(e) {
		p.waiting = append(p.waiting, e)
	}
	switch {
	case !p.mayHave(e):
		return
	case p.mayHave(e.Cancel):
		e = e.Cancel
	default:
		p.sent.Plus(totalOf(e, p.facts.Formula))
	}
	p.unclear = p.unclear || !e.Arrived()
}

// shows reports whether the line may stand for some usage, whether or not it shows that divided.
func (p *proof) shows(usage decimal.Decimal) bool {
	usage = p.billable(usage)
	r := reading{tally: &tally{Result: &p.Result}, divided: p.DivideBy > 1}
	return r.matches(usage) || r.matches(r.scale(usage))
}

// equalsSent reports whether the line equals all that can be on it.
func (p *proof) equalsSent(forgotten time.Time) bool {
	if p.Invoice == "" || p.facts.Why != "" || p.ReplacedBy != "" || p.unclear || !p.Start.After(forgotten) {
		return false
	}
	return p.shows(p.sent.Numbers(p.facts.Formula)[0])
}

// proven returns the waiting items that the provider must have counted: the line equals all that can be on it, and
// wouldn't without the item. A level proves the earlier ones with it, since they can't change the bill.
func (p *proof) proven(forgotten time.Time) (items []*ledger.Entry) {
	if !p.equalsSent(forgotten) {
		return nil
	}
	formula := p.facts.Formula
	all := p.sent.Numbers(formula)[0]
	var enough decimal.Decimal // the least positive part that the line is known to show; it shows any larger one too
	showsPart := func(part decimal.Decimal) bool {
		if enough.IsPositive() && part.GreaterThanOrEqual(enough) {
			return true
		}
		shown := !p.shows(all.Sub(part))
		if shown && part.IsPositive() && p.DivideBy <= 1 { // a divided line may fit two ranges of usage
			enough = part
		}
		return shown
	}
	for _, e := range p.waiting {
		both := []*ledger.Entry{e}
		part := unitsOf(e, formula)
		if formula == reconcile.Last {
			part = all
		}
		if p.mayHave(e.Cancel) {
			both = append(both, e.Cancel)
			part = part.Neg()
		}
		if p.mayHave(e) && (e.Value.IsZero() || showsPart(part)) {
			items = append(items, both...)
		}
	}
	return items
}

// closed reports whether nothing is left to bill for a line that isn't unsettled: it is right, its difference was
// carried or written off, or its usage is free or in an invoice item.
func (p *proof) closed() bool {
	if p.Invoice == "" {
		g := p.gap()
		free := slices.Contains([]settle.Cause{settle.Trial, settle.Pause, settle.InItem}, g.Cause)
		return p.flawed() || free || !g.Covered.IsZero()
	}
	trial := p.Why == freeTrial || p.facts.Terms != nil && p.facts.Terms.Trial
	return p.ReplacedBy == "" && (p.Status == Equal || p.flawed() || trial)
}

// sumsFor is how long after usage its hour can be compared with the provider's sum.
func sumsFor() time.Duration { return reconcile.Defaults().Keep }

// lapsed returns the waiting items of a closed line that no sum can confirm any more.
func (p *proof) lapsed(now time.Time) (items []*ledger.Entry) {
	if !p.closed() {
		return nil
	}
	for _, e := range p.waiting {
		if now.Sub(e.At) <= sumsFor() {
			continue
		}
		items = append(items, e)
		if e.Cancel != nil {
			items = append(items, e.Cancel)
		}
	}
	return items
}

// next returns when to look at the line again, or nil for never. If items were offered for confirmation, the next look
// finds those that had to be left.
func (p *proof) next(now time.Time, offered bool) *time.Time {
	last := p.End.Add(sumsFor())
	again := now.Add(max(now.Sub(p.End), 24*time.Hour))
	switch {
	case offered && now.Before(last):
		return new(ledger.Earlier(again, last))
	case offered:
		return &again
	case now.Before(last):
		return &last
	}
	return nil
}
