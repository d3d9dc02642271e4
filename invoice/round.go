package invoice

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sort"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// round is one turn of a Keeper. It stores results before its progress, so after a crash it is only repeated.
type round struct {
	*Keeper
	progress
	config Config
	feed   Feed
	budget *Budget
	now    time.Time // the database's
	unread error     // the first thing that the provider didn't tell

	carried, writtenOff, free []Decision

	unchecked  bool  // a database was missing from the start
	followed   bool  // it has asked for events
	unfollowed error // why it hasn't got them all
}

func (r *round) run(ctx context.Context) error {
	if err := r.config.Check(ctx); err != nil {
		r.unchecked = true
		return err
	}
	if err := r.config.takeOver(ctx); err != nil {
		return err
	}
	touched, all, err := r.touched(ctx)
	if err != nil {
		return err
	}
	sweep := r.now.Sub(r.SweptAt) >= roundsPerSweep*r.Interval
	// The invoices of a lane without recent items are read only by sweeps.
	active := r.now.Sub(r.ActiveAt) < lookBack
	var news []Result
	if sweep || active || r.ReadAt.Before(r.SweptAt) {
		if err := r.prepareVisits(ctx); err != nil {
			return err
		}
		news = r.news(ctx)
	}
	current := r.ReadAt.Equal(r.now)
	if current && (sweep && !r.ActiveAt.IsZero() || active && len(r.WriteOffUpTo) > 0) {
		r.followEvents(ctx)
	}
	if sweep || all {
		touched, err = r.config.customers(ctx, r.now.Add(-recent))
	}
	if err := cmp.Or(err, r.compare(ctx, news, touched)); err != nil {
		return err
	}
	if current {
		if err := r.findDebts(ctx, sweep); err != nil {
			return err
		}
	}
	return r.settle(ctx)
}

// findDebts finds what the comparison of new lines and items doesn't. It needs all new invoices.
func (r *round) findDebts(ctx context.Context, sweep bool) error {
	if sweep {
		r.SweptAt = r.now
	}
	owing, err := r.takeExpired(ctx, sweep)
	r.Watched = append(r.Watched, owing...)
	if err := cmp.Or(err, r.compare(ctx, nil, owing), r.reread(ctx, sweep)); err != nil {
		return err
	}
	if err := r.findUnlined(ctx, sweep); err != nil {
		return err
	}
	_, err = r.DB.Exec(ctx, dropGapsSQL, r.Lane)
	return machine.Wrap("remove usage that has got its line", err)
}

func (r *round) planner() *planner {
	return &planner{surveyor: surveyor{Config: &r.config, progress: &r.progress, now: r.now}, feed: r.feed, budget: r.budget}
}

// revisedSQL returns those of the invoices $3 that have lines. In case their events can't be read, it adds up to $4
// whose carries aren't invoiced yet: those with credits first, and then those that have the least time left.
const revisedSQL = `
SELECT invoice, customer FROM weir.invoice_lines WHERE invoice = ANY ($3) AND exporter = $1 AND mode = $2
 UNION
(SELECT invoice, customer
   FROM weir.invoice_lines
  WHERE review_until > now() AND carried <> 0 AND invoice <> '' AND exporter = $1 AND mode = $2
  ORDER BY carried > 0, review_until
  LIMIT $4)`

// rereadShare is for how many requests that are left a sweep reads one invoice again without a reason.
const rereadShare = 500

// reread compares the invoices again that may have been voided or credited. A Feed of ByCustomer does so by itself.
func (r *round) reread(ctx context.Context, sweep bool) error {
	unasked := 0
	if _, visits := r.feed.(*visitor); sweep && !visits {
		unasked = r.budget.Max / rereadShare
	}
	rows := fetch.Rows(ctx, r.DB, "read invoice lines", revisedSQL, r.Lane, r.Mode, r.Revised, unasked)
	due, err := fetch.Fields(rows, func(q *Query) []any { return []any{&q.Invoice, &q.Customer} })
	r.Revised = nil
	for _, q := range due {
		lines, unread := r.planner().compareAgain(ctx, q)
		r.unread = cmp.Or(r.unread, unread)
		if unread != nil {
			r.Revised = append(r.Revised, q.Invoice)
		} else if slices.ContainsFunc(lines, func(l Result) bool { return l.Void }) {
			r.Watched = append(r.Watched, q.Customer)
		}
	}
	return err
}

// news returns the lines of the invoices that were finalized since the last round.
func (r *round) news(ctx context.Context) []Result {
	if r.budget.Max == 0 {
		r.unread = ErrBudget
		return nil
	}
	// The lane keeps the list of meters anyway.
	meters, err := r.Records.MetersByEvent(ctx)
	if r.unread = err; err != nil {
		return nil
	}
	lines, err := r.feed.News(ctx, &r.Position, r.now, r.budget)
	if r.unread = err; err == nil {
		r.ReadAt = r.now
	}
	return results(lines, meters, nil, "")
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

// compare compares new lines, and again the recent ones of their customers and of others.
func (r *round) compare(ctx context.Context, news []Result, others []string) error {
	slices.SortStableFunc(news, func(a, b Result) int { return cmp.Compare(a.Customer, b.Customer) })
	for some := range slices.Chunk(ledger.Names(others, customersOf(news)), customersAtOnce) {
		n := sort.Search(len(news), func(i int) bool { return news[i].Customer > some[len(some)-1] })
		if err := r.compareAmong(ctx, news[:n], some); err != nil {
			return err
		}
		news = news[n:]
	}
	return nil
}

func (r *round) compareAmong(ctx context.Context, news []Result, customers []string) error {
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
		unread, err := r.config.judgeAll(ctx, &Report{Lines: lines}, ledger.OfCustomers(namesOf(lines)), r.budget)
		if err != nil {
			return err
		}
		r.unread = cmp.Or(r.unread, unread)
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
func byAge(lines []Result, now time.Time) (groups [][]Result) {
	ages := map[string]int{}
	for i := range lines {
		l := &lines[i]
		ages[l.Customer] = max(ages[l.Customer], bits.Len64(uint64(max(0, now.Sub(l.Start)/(3*lookBack)))))
	}
	for _, l := range lines {
		for len(groups) <= ages[l.Customer] {
			groups = append(groups, nil)
		}
		groups[ages[l.Customer]] = append(groups[ages[l.Customer]], l)
	}
	return slices.DeleteFunc(groups, func(g []Result) bool { return g == nil })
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

// listingsLeft is for how many listings of all subscriptions the requests must suffice, if each sweep is to make one.
const listingsLeft = 90

// findUnlined looks for usage without a line: in a sweep among all customers, otherwise among the watched ones.
func (r *round) findUnlined(ctx context.Context, sweep bool) (err error) {
	search := r.planner()
	search.subscriptions = map[string][]Subscription{}
	if sweep && r.Unlisted > 0 {
		r.Unlisted--
	} else if sweep {
		said, err := r.config.payers(ctx)
		if err != nil || r.ActiveAt.IsZero() && len(said) == 0 {
			return err
		}
		share := &Budget{Max: (r.budget.Max - r.budget.Used + 1) / 2}
		subscriptions, unread := r.feed.Subscriptions(ctx, "", share)
		r.budget.Used += share.Used
		r.Unlisted = (share.Used - 1) * listingsLeft / max(r.budget.Max, 1)
		if r.Unswept = ""; unread == nil {
			for _, s := range subscriptions {
				search.subscriptions[s.Customer] = append(search.subscriptions[s.Customer], s)
			}
			r.Watched, err = search.sweep(ctx)
			search.budget = r.share()
			err = cmp.Or(err, search.noteUnpriced(ctx, subscriptions))
			r.budget.Used += search.budget.Used
			return err
		}
		r.Unswept = "usage without a line isn't looked for: " + words(unread)
	}
	drafted := map[string]bool{}
	for _, d := range r.Position.Drafts {
		drafted[d.Customer] = drafted[d.Customer] || !d.Stalled || r.now.Sub(d.Created) > 2*settle.DraftLag
	}
	var asked, later []string
	for _, customer := range ledger.Names(r.Watched) {
		if drafted[customer] || r.unread != nil {
			later = append(later, customer)
		} else if found, unread := r.feed.Subscriptions(ctx, customer, r.budget); unread != nil {
			later, r.unread = append(later, customer), unread
		} else {
			asked = append(asked, customer)
			search.subscriptions[customer] = found
		}
	}
	if asked != nil {
		r.followEvents(ctx)
		asked, err = search.unlined(ctx, asked)
	}
	r.Watched = append(later, asked...)
	return err
}
