package invoice

import (
	"context"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/compare"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// invoicesAtOnce is after how many invoices a portion ends, even if it has few customers or only drafts.
const invoicesAtOnce = 500

// compareNews compares the lines of the invoices that were finalized since the last round. Those of a lane without
// recent items are read only by sweeps.
func (r *round) compareNews(ctx context.Context) error {
	active := r.now.Sub(r.ActiveAt) < feeds.LookBack
	if !r.Sweeping() && !active && !r.Surveying() {
		return nil
	}
	withEvents := r.Sweeping() && !r.ActiveAt.IsZero() || active && len(r.WriteOffUpTo) > 0
	if r.budget.Max == 0 {
		r.problem = feeds.ErrBudget
		return nil
	}
	meters, unread := r.Records.MetersByEvent(ctx) // the lane keeps them anyway
	r.problem = unread
	if unread != nil {
		return nil
	}
	names := r.config.MeterNames(ctx, meters)
	var news []verdict.Result
	var invoices, items int
	customers := map[string]bool{} // of the lines that take has got
	size := firstPortion
	flush := func(ctx context.Context) error {
		if withEvents {
			r.followEvents(ctx)
		}
		began := time.Now()
		compared := verdict.CustomersOf(news)
		clear(customers)
		err := r.compare(ctx, news, compared)
		r.Due = slices.DeleteFunc(r.Due, func(customer string) bool {
			_, found := slices.BinarySearch(compared, customer)
			return found
		})
		size = nextPortion(size, began)
		news = nil
		invoices = 0
		items = 0
		return err
	}
	var failed error
	take := func(lines []feeds.Line) error {
		news = append(news, verdict.NewResults(lines, names, nil, "")...)
		for i := range lines {
			l := &lines[i]
			if customers[l.Customer] {
				continue
			}
			customers[l.Customer] = true
			var counts []int
			if counts, failed = r.countItems(ctx, l.Names(), l.Start); failed != nil {
				return failed
			}
			for _, n := range counts {
				items += n
			}
		}
		invoices++
		if invoices >= invoicesAtOnce || len(customers) >= size || items >= r.itemsInPortion() {
			failed = scope.InOrder(ctx, flush, func(ctx context.Context) error { return r.checkpoint(ctx, true) })
		}
		return failed
	}
	unread = r.feed.Follow(ctx, &r.Position, r.now, r.budget, take)
	if failed != nil {
		return failed
	}
	if unread == nil {
		r.ReadAt = r.now
	} else {
		r.problem = unread
		withEvents = false
	}
	return flush(ctx)
}

// watchedSQL returns the customers for whom it matters soon if an invoice is regenerated, and from when on.
const watchedSQL = `
SELECT customer, min(period_start)
  FROM weir.invoice_lines
 WHERE exporter = $1 AND mode = $2
   AND (unsettled OR period_end >= $3 AND carried <> 0)
 GROUP BY 1`

// prepareVisits tells a Feed of ByCustomer what only the round knows.
func (r *round) prepareVisits(ctx context.Context) error {
	v, visits := r.feed.(*feeds.Visitor)
	if !visits {
		return nil
	}
	v.Interval = r.Interval
	v.OnChange = func(customer string) { r.Updated = append(r.Updated, customer) }
	v.Carried = r.carriedInvoices
	v.Watched = map[string]time.Time{}
	var customer string
	var since time.Time
	rows := fetch.Rows(ctx, r.DB, "read invoice lines", watchedSQL, r.Lane, r.Mode, r.now.Add(-store.Recent))
	return rows.Each([]any{&customer, &since}, func() error {
		v.Watched[customer] = since
		return nil
	})
}

func (r *round) compareDue(ctx context.Context) error {
	return r.drain(ctx, &r.Due, func(some []string) error { return r.compare(ctx, nil, some) })
}

// compare compares new lines, and again the recent ones of some customers.
func (r *round) compare(ctx context.Context, news []verdict.Result, customers []string) error {
	stored, err := store.Load(ctx, &r.config, customers, r.now.Add(-store.Recent))
	if err != nil {
		return err
	}
	r.noteProblem(compare.NameAgain(ctx, &r.config, stored))
	isNew := map[string]bool{}
	isStored := map[string]bool{}
	hasGap := map[string]bool{}
	for i := range news {
		isNew[news[i].Key()] = true
	}
	lines := slices.Clone(news)
	renewed := r.onlyRenewed(news, stored)
	for i := range stored {
		s := &stored[i]
		isStored[s.Key()] = true
		if s.Invoice == "" {
			hasGap[s.Customer] = hasGap[s.Customer] || s.Status == verdict.Differs
		} else if !isNew[s.Key()] && !renewed[s.Customer] {
			lines = append(lines, s.Facts.Fresh())
		}
	}
	for _, lines := range sorted.Map(byAge(lines, r.now)) {
		unread, err := compare.Lines(ctx, &r.config, lines, r.budget)
		if err != nil {
			return err
		}
		r.noteProblem(unread)
		for i := range lines {
			l := &lines[i]
			l.Unstored = !isStored[l.Key()]
			if isNew[l.Key()] && (l.EarlierItems > 0 || l.BillsNothing() || l.LacksTimely() || hasGap[l.Customer]) {
				r.followEvents(ctx)
				r.Watched = append(r.Watched, l.Customer)
			}
		}
		if err := store.Keep(ctx, &r.config, lines, &r.Events); err != nil {
			return err
		}
	}
	return nil
}

// onlyRenewed returns the customers whose stored lines need no other comparison for their new ones. Those lines are
// all equal, have got no new items, and have ended before the new lines' period. A level may outlast its period.
func (r *round) onlyRenewed(news, stored []verdict.Result) map[string]bool {
	renewed := map[string]bool{}
	begins := map[string]time.Time{}
	for i := range news {
		l := &news[i]
		period := l.Facts.Line.Period()
		if !renewed[l.Customer] || period.Before(begins[l.Customer]) {
			begins[l.Customer] = period
		}
		renewed[l.Customer] = true
	}
	for i := range stored {
		s := &stored[i]
		if s.Invoice != "" && s.Facts.Why != "" && !s.Void { // it is never compared
			continue
		}
		plain := s.Invoice != "" && s.Status == verdict.Equal && !s.Decided && s.Facts.Formula != ledger.Last
		if !plain || s.End.After(begins[s.Customer]) {
			delete(renewed, s.Customer)
		}
	}
	for _, customer := range r.Due {
		delete(renewed, customer)
	}
	return renewed
}

// byAge groups customers by the age of their oldest line, so that one old line doesn't have everybody's old items read.
// No group has more than CustomersAtOnce.
func byAge(lines []verdict.Result, now time.Time) map[string][]verdict.Result {
	ages := map[string]int{}
	for i := range lines {
		l := &lines[i]
		ages[l.Customer] = max(ages[l.Customer], bits.Len64(uint64(max(0, now.Sub(l.Start)/(3*feeds.LookBack)))))
	}
	customers := verdict.CustomersOf(lines)
	groups := map[string][]verdict.Result{}
	for _, l := range lines {
		n, _ := slices.BinarySearch(customers, l.Customer)
		group := fmt.Sprint(n/progress.CustomersAtOnce, ages[l.Customer])
		groups[group] = append(groups[group], l)
	}
	return groups
}

// carriedSQL returns up to $3 invoices whose carries aren't invoiced yet: those with credits first, and then those that
// have the least time left. A sweep reads them again, in case their events can't be read.
const carriedSQL = `
SELECT invoice
  FROM weir.invoice_lines
 WHERE review_until > now() AND carried <> 0 AND invoice <> '' AND exporter = $1 AND mode = $2
 ORDER BY carried > 0, review_until
 LIMIT $3`

// rereadShare is for how many requests that are left a sweep reads one invoice again without a reason.
const rereadShare = 500

const revisedSQL = `
SELECT DISTINCT invoice, customer FROM weir.invoice_lines WHERE invoice = ANY ($3) AND exporter = $1 AND mode = $2`

// reread compares the invoices again that may have been voided or credited.
func (r *round) reread(ctx context.Context) error {
	rows := fetch.Rows(ctx, r.DB, "read invoice lines", revisedSQL, r.Lane, r.Mode, r.Revised)
	due, err := fetch.Fields(rows, func(q *feeds.Query) []any { return []any{&q.Invoice, &q.Customer} })
	if err != nil {
		return err
	}
	r.Revised = nil
	for _, q := range due {
		r.Revised = append(r.Revised, q.Invoice)
	}
	for _, q := range due {
		lines, unread := r.planner().CompareAgain(ctx, q)
		r.noteProblem(unread)
		r.Revised = r.Revised[1:]
		if unread != nil {
			r.Revised = append(r.Revised, q.Invoice)
			continue
		}
		if slices.ContainsFunc(lines, func(l verdict.Result) bool { return l.BillsNothing() }) {
			r.Watched = append(r.Watched, q.Customer)
		}
		if err := r.checkpoint(ctx, false); err != nil {
			return err
		}
	}
	return nil
}

const carriedInvoicesSQL = `
SELECT invoice, min(period_start)
  FROM weir.invoice_lines
 WHERE (exporter, mode, customer) = ($1, $2, $3) AND carried <> 0 AND invoice <> ''
 GROUP BY 1`

func (r *round) carriedInvoices(ctx context.Context, customer string) (feeds.CarriedInvoices, error) {
	all := feeds.CarriedInvoices{}
	var id string
	var start time.Time
	rows := fetch.Rows(ctx, r.DB, "read invoice lines", carriedInvoicesSQL, r.Lane, r.Mode, customer)
	return all, rows.Each([]any{&id, &start}, func() error {
		all[id] = start
		return nil
	})
}
