package invoice

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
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
	incomplete = cmp.Or(incomplete, noMeters)

	report := &Report{Lines: results(lines, meters, noMeters, q.Meter)}
	items := ledger.OfAll // so that those without a customer are counted
	if q.Customer != "" || q.Invoice != "" {
		items = ledger.OfCustomers(namesOf(report.Lines))
	}
	var unread error
	err := c.Check(ctx)
	if err == nil {
		unread, err = c.judgeAll(ctx, report, items, budget)
	}
	if isAbsent(err) {
		report, incomplete, err = &Report{Lines: results(lines, meters, noMeters, q.Meter)}, err, nil
		for i := range report.Lines {
			report.Lines[i].Why = cmp.Or(report.Lines[i].Why, incomplete.Error())
		}
	}
	if err != nil {
		return nil, fmt.Errorf("compare invoices: %w", err)
	}
	if report.Requests, incomplete = budget.Used, cmp.Or(incomplete, unread); incomplete != nil {
		report.Incomplete = incomplete.Error()
	}
	return report, ctx.Err()
}

// judgeLines is judgeAll for lines whose periods are decided.
func (c *Config) judgeLines(ctx context.Context, report *Report, items ledger.Selection,
	budget *Budget) (unread, err error) {
	all := &comparison{Config: c, tallies: tallies(report.Lines), tenants: map[string]map[string]bool{}}
	all.terms = func(t *tally) (Terms, error) {
		if t.facts.Terms != nil {
			return *t.facts.Terms, nil
		}
		terms, err := c.Provider.Terms(ctx, &t.Line, budget)
		if unread = cmp.Or(unread, err); err == nil {
			t.facts.Terms = &terms
		}
		return terms, err
	}
	forgotten, err := all.count(ctx, items, report)
	if err == nil {
		err = all.addLevels(ctx)
	}
	if err == nil {
		err = all.moveSurpluses(ctx)
	}
	if err == nil {
		err = all.addReported(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, t := range all.tallies {
		switch {
		case !t.Start.After(forgotten):
			t.Why = "retention may have removed items of this period"
			t.forgotten = true
		case t.revoked():
			t.judgeReplaced()
		default:
			judgeShared(t, func(*Line) (Terms, error) { return all.terms(t) })
		}
	}
	all.judgeOverlaps()
	err = all.doubtBounds(ctx)
	return unread, err
}

// results names the meter of each line, and says why a line can't be compared at all. If only isn't "", it leaves out
// the lines of other meters.
func results(lines []Line, meters map[string]reconcile.Meter, noMeters error, only string) []Result {
	names := map[string]string{}
	for name, m := range meters {
		names[m.ID] = name
	}
	out := []Result{}
	for _, l := range lines {
		f := facts{Line: lineFacts(l), Meter: names[l.MeterID], Why: l.Skip}
		f.Formula = meters[f.Meter].Formula
		switch {
		case only != "" && f.Meter != "" && f.Meter != only:
			continue
		case f.Why != "":
		case noMeters != nil:
			f.Why = "the meters couldn't be read: " + noMeters.Error()
		case f.Meter == "":
			f.Why = "the meter " + l.MeterID + " no longer takes events, or is unknown"
		case f.Formula == "":
			f.Why = "the meter doesn't count every event by sum, count or last"
		}
		out = append(out, f.fresh())
	}
	return out
}

// tallies returns an empty tally for each line that can be compared.
func tallies(results []Result) (all []*tally) {
	open := map[string][]*tally{} // by customer
	for i := range results {
		r := &results[i]
		if r.Why != "" && !r.Void {
			continue
		}
		t := &tally{Result: r, formula: r.facts.Formula, cells: map[class]ledger.Total{}, groups: map[group]*Cause{}}
		for _, other := range open[r.Customer] {
			if other.Meter == t.Meter && other.Start.Before(t.End) && t.Start.Before(other.End) && !other.revoked() && !t.revoked() {
				pair(t, other)
			}
		}
		open[r.Customer] = append(open[r.Customer], t)
		all = append(all, t)
	}
	for _, t := range all {
		for _, other := range open[t.Customer] { // what another line bills isn't before this one's
			if other.Meter == t.Meter && other.Start.Before(t.Start) && other.End.After(t.InvoiceStart) && !t.InvoiceStart.IsZero() {
				t.InvoiceStart = other.End
				t.credited = true
			}
		}
	}
	return all
}

// count adds the lane's items to the tallies. It returns the time up to which items may have been removed.
func (c *comparison) count(ctx context.Context, items ledger.Selection, report *Report) (time.Time, error) {
	var starts []time.Time
	var lines []*Result
	named := map[string][]*tally{}
	for _, t := range c.tallies {
		lines = append(lines, t.Result)
		for _, name := range t.names() {
			named[name] = append(named[name], t)
		}
		if starts = append(starts, t.Start); !t.InvoiceStart.IsZero() {
			starts = append(starts, t.InvoiceStart)
		}
	}
	if starts == nil {
		return time.Time{}, nil
	}
	return c.eachRun(ctx, ledger.Earlier(starts...), items, lineRuns(lines, false), func(e *ledger.Entry) {
		if e.Kind == ledger.Unreadable && !e.Abandoned && !markUnreadable(e, named) {
			report.Unreadable++
		}
		for _, t := range named[e.Customer] {
			if e.SubjectKind == ledger.Window {
				if c.tenants[e.Customer] == nil {
					c.tenants[e.Customer] = map[string]bool{}
				}
				c.tenants[e.Customer][e.TenantKey] = true
			}
			if t.Meter == e.Meter {
				t.add(e)
			}
		}
	})
}

// markUnreadable marks the lines to which an item may belong, by what can be read of its payload. It returns false if
// the item names no customer.
func markUnreadable(it *ledger.Entry, named map[string][]*tally) bool {
	f, p := payload.Parse(it.Payload)
	if p != nil {
		return false
	}
	customer, p := f.Text("customer")
	if p != nil {
		return false
	}
	meter, noMeter := f.Text("meter")
	second, noTime := f.Time("timestamp")
	for _, t := range named[customer] {
		inside := t.Start.Unix() <= second && second < t.End.Unix()
		if (noMeter != nil || meter == t.Meter) && (noTime == nil && inside || noTime != nil && it.InsertedAt.After(t.Start)) {
			t.unreadable = it.Name()
		}
	}
	return true
}

// Ago returns the time that lies so far back by the database's clock, for Query.Since.
func Ago(ctx context.Context, db reconcile.DB, age time.Duration) (now time.Time, err error) {
	err = db.QueryRow(ctx, `SELECT now()`).Scan(&now)
	return now.Add(-age), machine.Wrap("read the database's clock", err)
}

// judgeAll gives each line of a report its result. unread is why the provider couldn't tell the terms of some line.
// A line that has more than the usage since its price began is judged by the period that it shows.
func (c *Config) judgeAll(ctx context.Context, report *Report, items ledger.Selection, b *Budget) (unread, err error) {
	if err := c.startAtPrices(ctx, report.Lines); err != nil {
		return nil, err
	}
	if unread, err = c.judgeLines(ctx, report, items, b); err != nil {
		return unread, err
	}
	again := false
	for i := range report.Lines {
		l := &report.Lines[i]
		if l.Start.After(l.facts.Line.Start) && (l.hasCause(MoreAtProvider) || l.Status == NotCompared && !l.flawed()) {
			l.Start = l.facts.Line.Start
			again = true
		}
	}
	if !again {
		return unread, nil
	}
	for i, l := range report.Lines {
		report.Lines[i] = l.facts.fresh()
		report.Lines[i].Start = l.Start
		report.Lines[i].exactStart = l.exactStart
	}
	report.Unreadable = 0
	return c.judgeLines(ctx, report, items, b)
}
