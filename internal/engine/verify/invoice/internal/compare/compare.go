package invoice

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// Compare compares the metered lines of the invoices that q selects with the lane's items.
func Compare(ctx context.Context, c Config, q Query) (*Report, error) {
	budget := &Budget{Max: q.MaxRequests}
	var meters map[string]reconcile.Meter
	noMeters := budget.Spend()
	if noMeters == nil {
		meters, noMeters = c.Records.MetersByEvent(ctx)
	}
	lines, incomplete := c.Provider.Lines(ctx, q, budget)

	names := c.meterNames(ctx, meters)
	all := c.comparison(results(lines, names, machine.Wrap("the meters couldn't be read", noMeters), q.Meter), budget)
	if q.Customer == "" && q.Invoice == "" {
		all.items = ledger.OfAll // so that those without a customer are counted
	}
	err := inOrder(ctx, c.Check, all.run)
	report := all.report
	if isAbsent(err) {
		report = &Report{Lines: results(lines, names, err, q.Meter)}
	} else if err != nil {
		return nil, fmt.Errorf("compare invoices: %w", err)
	}
	report.Requests = budget.Used
	switch {
	case err != nil:
		report.Incomplete = err.Error()
	case incomplete != nil:
		report.Incomplete = incomplete.Error()
	case noMeters != nil:
		report.Incomplete = noMeters.Error()
	case all.unread != nil:
		report.Incomplete = all.unread.Error()
	}
	return report, ctx.Err()
}

// run gives each line its result.
func (c *comparison) run(ctx context.Context) error {
	return inOrder(ctx, c.startAtPrices, c.noteReplaced, c.judgeLines, c.judgeAsShown)
}

func (c *comparison) judgeLines(ctx context.Context) error {
	return inOrder(ctx, c.count, c.addOtherLanes, c.addLevels, c.moveSurpluses, c.addReported, c.judgeTallies, c.listUnexplained, c.doubtBounds)
}

// judgeAsShown judges a line by the period that it shows, if it has more than the usage since its price began.
func (c *comparison) judgeAsShown(ctx context.Context) error {
	hasMore := func(l Result) bool {
		mayHaveMore := l.Status == NotCompared && !l.flawed() || l.hasCause(unexplained) && l.lacks().IsNegative()
		return l.Start.After(l.facts.Line.Start) && (l.hasCause(MoreAtProvider) || mayHaveMore)
	}
	lines := c.report.Lines
	if !slices.ContainsFunc(lines, hasMore) {
		return nil
	}
	for i, l := range lines {
		lines[i] = l.facts.fresh()
		lines[i].exactStart = l.exactStart
		if !hasMore(l) {
			lines[i].Start = l.Start
		}
	}
	return c.judgeLines(ctx)
}

func (c *comparison) judgeTallies(ctx context.Context) error {
	for _, t := range c.tallies {
		switch {
		case !t.Start.After(c.forgotten):
			t.Why = "retention may have removed items of this period"
			t.forgotten = true
		case t.revoked():
			t.judgeReplaced()
		default:
			judgeShared(t, func(*Line) (Terms, error) { return c.terms(ctx, t) })
			t.foreign = t.foreign || t.onlyOfOthers
		}
	}
	c.judgeOverlaps(ctx)
	return nil
}

// results names the meter of each line, and says why a line can't be compared at all, such as for a failure. If only
// isn't "", it leaves out the lines of other meters.
func results(lines []Line, names meterNames, failure error, only string) []Result {
	out := []Result{}
	for _, l := range lines {
		f := facts{Line: lineFacts(l), Meter: names[l.MeterID].event, Why: l.Skip}
		f.Formula = names[l.MeterID].formula
		switch {
		case !settle.MayMatch(f.Meter, only):
			continue
		case f.Why != "":
		case failure != nil:
			f.Why = failure.Error()
		case f.Meter == "":
			f.Why = unknownMeter(l.MeterID)
		case f.Formula == "":
			f.Why = "the meter doesn't count every event by sum, count or last"
		}
		out = append(out, f.fresh())
	}
	return out
}

// follow notes that what an earlier line of the invoice's period bills isn't before this one's.
func (t *tally) follow(other *tally) {
	if other.Start.Before(t.Start) && other.End.After(t.from()) {
		t.facts.Follows = earlierLine{End: other.End.UTC(), Price: other.Price, Void: other.Void}
	}
}

// count gives each line that can be compared a tally of the lane's items.
func (c *comparison) count(ctx context.Context) (err error) {
	c.tallies = nil
	c.unread = nil
	c.report.Unreadable = 0
	var starts []time.Time
	var lines []*Result
	named := map[string][]*tally{}
	accounts := map[account][]*tally{}
	for i := range c.report.Lines {
		r := &c.report.Lines[i]
		if r.Why != "" && !r.Void {
			continue
		}
		t := newTally(r)
		t.refunds = c.hasPolicy(r.Meter)
		of := account{Customer: r.Customer, Meter: r.Meter}
		for _, other := range accounts[of] {
			pair(t, other)
			t.follow(other)
			other.follow(t)
		}
		for _, name := range t.names() {
			named[name] = append(named[name], t)
			c.tenants[name] = map[string]bool{}
		}
		accounts[of] = append(accounts[of], t)
		c.tallies = append(c.tallies, t)
		lines = append(lines, r)
		starts = append(starts, t.Start, t.from())
	}
	if lines == nil {
		return nil
	}
	since := ledger.Earlier(starts...)
	c.forgotten, err = c.eachRun(ctx, since, c.items.StampedSince(since), lineRuns(lines, false), func(e *ledger.Entry) {
		if e.Kind == ledger.Unreadable && !e.Abandoned {
			c.markUnreadable(e, named)
		}
		for _, t := range named[e.Customer] {
			if e.SubjectKind == ledger.Window {
				c.tenants[e.Customer][e.TenantKey] = true
			}
			if t.Meter == e.Meter {
				t.add(e)
			}
		}
	})
	return err
}

// markUnreadable marks the lines to which an item may belong, by what can be read of its payload.
func (c *comparison) markUnreadable(it *ledger.Entry, named map[string][]*tally) {
	f, _ := payload.Parse(it.Payload) // it then has no fields
	customer, noCustomer := f.Text("customer")
	if noCustomer != nil {
		c.report.Unreadable++
	}
	used := Span{End: it.InsertedAt}
	if second, noTime := f.Time("timestamp"); noTime == nil {
		used = Span{Start: time.Unix(second, 0), End: time.Unix(second+1, 0)}
	}
	meter, _ := f.Text("meter")
	for _, t := range named[customer] {
		if settle.MayMatch(meter, t.Meter) && t.span().overlaps(used) {
			t.unreadable = it.Name()
		}
	}
}

// The line of a new price may show the whole period, and bill only the usage since the change. The standing policy must
// tell that from usage which the provider has lost. So for its meters such a line begins with its price, and the
// earlier usage is on another line or on none.

// pricedFromSQL returns when the prices of some lines began, if that is within their periods. A line keeps the start
// that it had when something was decided about it. It also returns the exact start, or the end of the first minute,
// and facts.Follows.
const pricedFromSQL = `
SELECT l.n, price.begins,
       (SELECT coalesce(max(p.begins), price.begins + interval '1 minute') FROM weir.periods p
         WHERE (p.exporter, p.subscription) = ($1, l.subscription)
           AND date_trunc('minute', p.begins, 'UTC') = price.begins),
       coalesce(s.facts -> 'Follows', '{}')
  FROM unnest($3::text[], $4::text[], $5::text[], $6::text[], $7::text[], $8::timestamptz[], $9::timestamptz[])
       WITH ORDINALITY l (customer, invoice, part, subscription, price, begins, ends, n)
  LEFT JOIN LATERAL (
       SELECT * FROM weir.invoice_lines
        WHERE (exporter, mode, customer, invoice, part) = ($1, $2, l.customer, l.invoice, l.part)
       OFFSET 0) s ON true,
       LATERAL (SELECT greatest(l.begins, coalesce(
           CASE WHEN s.carries > 0 OR s.written_off <> 0 OR s.period_start > l.begins THEN s.period_start END,
           (SELECT date_trunc('minute', max(at), 'UTC')
              FROM (SELECT p.begins FROM weir.periods p -- it forgets within a long period, but needs no events
                     WHERE (p.exporter, p.subscription, p.price) = ($1, l.subscription, l.price)
                       AND (p.repriced OR p.begins = p.added)
                     UNION ALL
                    SELECT t.ends FROM weir.terms t
                     WHERE (t.exporter, t.subscription, t.next_price) = ($1, l.subscription, l.price)
                       AND t.price <> l.price) began (at)
             WHERE at < l.ends AND ($10::bool[])[l.n]))) AS begins
        OFFSET 0) price`

// startAtPrices moves the start of each line to that of its price, and notes the second of that start and the
// line that is known to end there.
func (c *comparison) startAtPrices(ctx context.Context) error {
	lines := c.report.Lines
	may, err := fetch.Value[bool](ctx, c.DB, "read privileges",
		`SELECT every(has_table_privilege('weir.' || t, 'SELECT')) FROM unnest('{periods,terms,invoice_lines}'::text[]) t`)
	if err != nil || !may {
		return err
	}
	var customers, invoices, parts, subscriptions, prices []string
	var starts, ends []time.Time
	var wanted []bool
	for i := range lines {
		l := &lines[i]
		customers = append(customers, l.Customer)
		invoices = append(invoices, l.Invoice)
		parts = append(parts, l.part())
		subscriptions = append(subscriptions, l.Subscription)
		prices = append(prices, l.Price)
		starts = append(starts, l.Start)
		ends = append(ends, l.End)
		wanted = append(wanted, c.hasPolicy(l.Meter) && l.Why == "" && !l.Sharp)
	}
	var n int
	var follows earlierLine
	var begins, exact time.Time
	rows := fetch.Rows(ctx, c.DB, "read when prices began", pricedFromSQL,
		c.Lane, c.Records.Mode(), customers, invoices, parts, subscriptions, prices, starts, ends, wanted)
	return rows.Each([]any{&n, &begins, &exact, &follows}, func() error {
		lines[n-1].Start = begins.UTC()
		lines[n-1].exactStart = exact
		lines[n-1].facts.Follows = follows
		follows = earlierLine{}
		return nil
	})
}
