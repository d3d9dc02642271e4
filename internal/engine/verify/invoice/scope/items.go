package invoice

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// eachEntry calls do for the selected items and held windows of all databases that may concern usage from since on. It
// returns the time up to which items may have been removed.
func (c *Config) eachEntry(ctx context.Context, since time.Time, items ledger.Selection,
	do func(*ledger.Entry)) (time.Time, error) {
	return c.eachRun(ctx, since, items, nil, do)
}

// eachRun is eachEntry for a reader that takes runs.
func (c *Config) eachRun(ctx context.Context, since time.Time, items ledger.Selection, runs *ledger.Runs,
	do func(*ledger.Entry)) (time.Time, error) {
	return c.ledger().Read(ctx, c.query(since, items, runs), do)
}

func (c *Config) query(since time.Time, items ledger.Selection, runs *ledger.Runs) ledger.Query {
	q := ledger.Query{Items: items, Since: since, Runs: runs, Remembers: 23 * time.Hour, Keep: reconcile.Defaults().Keep}
	if a, tells := c.Provider.(Accounts); tells {
		q.Remembers = a.Remembers()
	}
	return q
}

// totalOf returns all that an entry stands for. Only a level needs its time, and keeping the latest values takes a search.
func totalOf(e *ledger.Entry, f reconcile.Formula) ledger.Total {
	event := ledger.Event{Value: e.Value}
	if f == reconcile.Last {
		event.At = e.At
		event.Rank = e.Rank()
	}
	total := e.Rest()
	total.Add(event)
	return total
}

// Most items were accepted in time, and lie well within a period. Only their total matters, so the database adds them
// up. Each reader says here where it tells items apart.

// lineRuns returns runs whose items have the same fate for each line, and are on the same side of each bound. A level
// needs all values of its latest time.
func lineRuns(lines []*Result, confirmed bool) *ledger.Runs {
	spans := map[string][]ledger.Span{}
	levels := map[string]bool{}
	for _, l := range lines {
		levels[l.Meter] = levels[l.Meter] || l.facts.Formula == reconcile.Last
		timely := ledger.Earlier(l.Drafted, l.Fixed).Add(-lag)
		timely = ledger.Earlier(timely, cmp.Or(l.facts.Until, timely))
		for _, name := range l.names() {
			spans[name] = append(spans[name],
				cutAt(cmp.Or(l.facts.Follows.End, l.InvoiceStart)),
				ledger.Span{Start: l.Start, End: l.Start.Add(time.Minute)},
				ledger.Span{Start: l.Start, End: l.End, AcceptedBy: timely, Confirmed: confirmed},
				ledger.Span{Start: l.End, End: l.End.Add(time.Minute)})
		}
	}
	return &ledger.Runs{Spans: spans, Suffices: func(e *ledger.Entry) bool { return !e.Run.Tied || !levels[e.Meter] }}
}

func cutAt(t time.Time) ledger.Span { return ledger.Span{Start: t, End: t} }

// runs returns the runs that add to no gap, since a line has them or their period goes on.
func (all *records) runs(customers []string, since time.Time) *ledger.Runs {
	spans := map[string][]ledger.Span{}
	for _, customer := range customers {
		known := all.Events.known()
		times := []time.Time{since, known.Start, known.End}
		for _, r := range all.stored[customer] {
			l := r.invoiced()
			times = append(times, l.Start, l.End)
		}
		for _, sub := range all.subscriptions[customer] {
			times = append(times, sub.Started, sub.Pause.Start, sub.Pause.End)
			for _, it := range sub.Items {
				times = append(times, it.Added, it.Period.Start.Truncate(time.Minute))
			}
			for _, t := range all.terms[sub.ID] {
				times = append(times, t.Start, t.End.Truncate(time.Minute))
			}
		}
		for _, name := range append([]string{customer}, all.aliases[customer]...) {
			for _, t := range times {
				spans[name] = append(spans[name], cutAt(t))
			}
		}
	}
	return &ledger.Runs{Spans: spans, Suffices: func(e *ledger.Entry) bool {
		customer := cmp.Or(all.ids[e.Customer], e.Customer)
		if all.meters[e.Meter].Formula == "" || !slices.Contains(customers, customer) || e.Run.Last.Before(since) {
			return true
		}
		h := all.survey(account{Customer: customer, Meter: e.Meter})
		first := h.Place(settle.Usage{At: e.Run.First, Accepted: all.now})
		last := h.Place(settle.Usage{At: e.Run.Last, Accepted: all.now})
		lined := first.Cause.Rule().Gap == "" && first.Cause == last.Cause && first.Subscription == last.Subscription
		return lined && !(h.Level && e.Run.Tied)
	}}
}
