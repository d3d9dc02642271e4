package invoice

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

func (r *round) run(ctx context.Context) error {
	return inOrder(ctx, r.check, r.config.takeOver, r.start, r.touchNew, r.touchUnseen, r.prepareVisits, r.compareNews,
		r.compareDue, r.findDebts, r.settle, r.finish, r.save)
}

func (r *round) check(ctx context.Context) error {
	err := r.config.Check(ctx)
	r.unchecked = err != nil
	return err
}

func (r *round) finish(ctx context.Context) error {
	r.Stage = starting
	return noteCounts(ctx, r.DB, r.recount)
}

// start lists what each round and each sweep looks at, unless an interrupted round has.
func (r *round) start(ctx context.Context) error {
	if r.noteDatabases(); r.Stage != starting {
		return nil
	}
	r.Stage = comparing
	if err := r.touchWaiting(ctx); err != nil || r.now.Sub(ledger.Later(r.SweptAt, r.SweepBegan)) < roundsPerSweep*r.Interval {
		return err
	}
	r.SweepBegan = r.now
	if _, visits := r.feed.(*visitor); !visits { // it reads invoices again by itself
		invoices, err := fetch.Values[string](ctx, r.DB, "read invoice lines", carriedSQL, r.Lane, r.Mode, r.budget.Max/rereadShare)
		if err != nil {
			return err
		}
		r.Revised = ledger.Names(r.Revised, invoices)
	}
	return r.touchAll(ctx)
}

// findDebts finds what the comparison of new lines and items doesn't. It needs all new invoices.
func (r *round) findDebts(ctx context.Context) error {
	if !r.ReadAt.Equal(r.now) {
		return nil
	}
	return inOrder(ctx, r.takeExpired, r.compareDue, r.reread, r.searchAll, r.searchWatched, r.dropGaps)
}

func (r *round) dropGaps(ctx context.Context) error {
	dropped, err := r.DB.Exec(ctx, dropGapsSQL, r.Lane)
	r.recount = dropped.RowsAffected() > 0
	return machine.Wrap("remove usage that has got its line", err)
}

func (r *round) planner() *planner {
	s := surveyor{Config: &r.config, progress: &r.progress, now: r.now, said: r.said}
	s.subscriptions = map[string][]Subscription{}
	return &planner{surveyor: s, feed: r.feed, budget: r.budget}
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
	due, err := fetch.Fields(rows, func(q *Query) []any { return []any{&q.Invoice, &q.Customer} })
	if err != nil {
		return err
	}
	r.Revised = nil
	for _, q := range due {
		r.Revised = append(r.Revised, q.Invoice)
	}
	for _, q := range due {
		p := r.planner()
		unread := p.compareAgain(ctx, q)
		r.unread = cmp.Or(r.unread, unread)
		if r.Revised = r.Revised[1:]; unread != nil {
			r.Revised = append(r.Revised, q.Invoice)
			continue
		}
		if slices.ContainsFunc(p.compared, func(l Result) bool { return l.Void }) {
			r.Watched = append(r.Watched, q.Customer)
		}
		if err := r.checkpoint(ctx, false); err != nil {
			return err
		}
	}
	return nil
}

// follower is a Feed that passes its news on as it reads them.
type follower interface {
	// Follow is News, but calls take whenever p has moved on, with the lines that it has passed. An error of take ends it.
	Follow(ctx context.Context, p *Position, now time.Time, b *Budget, take func([]Line) error) error
}

// invoicesAtOnce is after how many invoices a portion ends, even if it has few customers or only drafts.
const invoicesAtOnce = 500

// compareNews compares the lines of the invoices that were finalized since the last round. Those of a lane without
// recent items are read only by sweeps.
func (r *round) compareNews(ctx context.Context) error {
	active := r.now.Sub(r.ActiveAt) < lookBack
	if !r.sweeping() && !active && !r.surveying() {
		return nil
	}
	withEvents := r.sweeping() && !r.ActiveAt.IsZero() || active && len(r.WriteOffUpTo) > 0
	if r.budget.Max == 0 {
		r.unread = ErrBudget
		return nil
	}
	meters, unread := r.Records.MetersByEvent(ctx) // the lane keeps them anyway
	if r.unread = unread; unread != nil {
		return nil
	}
	var news []Result
	var invoices int
	size := firstPortion
	compare := func(ctx context.Context) error {
		if withEvents && unread == nil {
			r.followEvents(ctx)
		}
		began := time.Now()
		compared := customersOf(news)
		err := r.compare(ctx, news, compared)
		r.Due = slices.DeleteFunc(r.Due, func(customer string) bool { return slices.Contains(compared, customer) })
		size = nextPortion(size, began)
		news = nil
		invoices = 0
		return err
	}
	var failed error
	take := func(lines []Line) error {
		news = append(news, results(lines, meters, nil, "")...)
		invoices++
		if invoices >= invoicesAtOnce || len(customersOf(news)) >= size {
			failed = inOrder(ctx, compare, func(ctx context.Context) error { return r.checkpoint(ctx, true) })
		}
		return failed
	}
	if feed, follows := r.feed.(follower); follows {
		unread = feed.Follow(ctx, &r.Position, r.now, r.budget, take)
	} else {
		var lines []Line
		lines, unread = r.feed.News(ctx, &r.Position, r.now, r.budget)
		news = results(lines, meters, nil, "")
	}
	if failed != nil {
		return failed
	}
	r.unread = cmp.Or(unread, r.unread)
	if unread == nil {
		r.ReadAt = r.now
	}
	return compare(ctx)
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
	v, visits := r.feed.(*visitor)
	if !visits {
		return nil
	}
	v.interval, v.watched = r.Interval, map[string]time.Time{}
	var customer string
	var since time.Time
	rows := fetch.Rows(ctx, r.DB, "read invoice lines", watchedSQL, r.Lane, r.Mode, r.now.Add(-recent))
	return rows.Each([]any{&customer, &since}, func() error {
		v.watched[customer] = since
		return nil
	})
}

func (r *round) compareDue(ctx context.Context) error {
	return r.drain(ctx, &r.Due, func(some []string) error { return r.compare(ctx, nil, some) })
}

// compare compares new lines, and again the recent ones of some customers.
func (r *round) compare(ctx context.Context, news []Result, customers []string) error {
	stored, err := r.config.load(ctx, customers, r.now.Add(-recent))
	if err != nil {
		return err
	}
	isNew, hasGap := map[string]bool{}, map[string]bool{}
	for i := range news {
		isNew[news[i].key()] = true
	}
	lines := slices.Clone(news)
	for i := range stored {
		if s := &stored[i]; s.Invoice == "" {
			hasGap[s.Customer] = hasGap[s.Customer] || s.Status == Differs
		} else if !isNew[s.key()] {
			lines = append(lines, s.facts.fresh())
		}
	}
	for _, lines := range byAge(lines, r.now) {
		all := r.config.comparison(lines, r.budget)
		if err := all.run(ctx); err != nil {
			return err
		}
		r.unread = cmp.Or(r.unread, all.unread)
		for i := range lines {
			l := &lines[i]
			if isNew[l.key()] && (l.before > 0 || l.Void || l.lacksTimely() || hasGap[l.Customer]) {
				r.followEvents(ctx)
				r.Watched = append(r.Watched, l.Customer)
			}
		}
		if err := r.config.store(ctx, lines, &r.Events); err != nil {
			return err
		}
	}
	return nil
}

// byAge groups customers by the age of their oldest line, so that one old line doesn't have everybody's old items read.
func byAge(lines []Result, now time.Time) map[int][]Result {
	ages := map[string]int{}
	for i := range lines {
		l := &lines[i]
		ages[l.Customer] = max(ages[l.Customer], bits.Len64(uint64(max(0, now.Sub(l.Start)/(3*lookBack)))))
	}
	groups := map[int][]Result{}
	for _, l := range lines {
		groups[ages[l.Customer]] = append(groups[ages[l.Customer]], l)
	}
	return groups
}

// share returns the requests for one listing. What is left must last for a month of sweeps.
func (r *round) share() *Budget {
	return &Budget{Max: min(r.budget.Max-r.budget.Used, max(1, r.budget.Max/30))}
}

// followEvents reads the provider's events, once a round, and notes what they make due.
func (r *round) followEvents(ctx context.Context) {
	if r.followed {
		return
	}
	r.followed = true
	share := r.share()
	news, err := r.config.followEvents(ctx, &r.Events, r.now, share)
	r.unfollowed = err
	r.unread = cmp.Or(r.unread, err)
	r.budget.Used += share.Used
	for _, u := range news {
		r.Updated = append(r.Updated, u.Customer)
		if u.Invoice != "" {
			r.Revised = append(r.Revised, u.Invoice)
		} else if u.Ended != nil && len(r.WriteOffUpTo) > 0 {
			r.Watched = append(r.Watched, u.Customer)
		}
	}
}
