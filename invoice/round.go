package invoice

import (
	"cmp"
	"context"
	"errors"
	"math/bits"
	"slices"
	"sort"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

func (r *round) run(ctx context.Context) error {
	if err := r.config.Check(ctx); err != nil {
		r.unchecked = true
		return err
	}
	if err := r.config.takeOver(ctx); err != nil {
		return err
	}
	if err := r.start(ctx); err != nil {
		return err
	}
	if err := r.touchNew(ctx); err != nil {
		return err
	}
	sweep := !r.SweepBegan.IsZero()
	// The invoices of a lane without recent items are read only by sweeps.
	active := r.now.Sub(r.ActiveAt) < lookBack
	if sweep || active || r.ReadAt.Before(r.SweptAt) || len(r.Unsurveyed) > 0 {
		if err := r.compareNews(ctx, sweep && !r.ActiveAt.IsZero() || active && len(r.WriteOffUpTo) > 0); err != nil {
			return err
		}
	}
	if err := r.compareDue(ctx); err != nil {
		return err
	}
	if r.ReadAt.Equal(r.now) {
		if err := r.findDebts(ctx, sweep); err != nil {
			return err
		}
	}
	if err := r.settle(ctx); err != nil {
		return err
	}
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
func (r *round) findDebts(ctx context.Context, sweep bool) error {
	owing, err := r.takeExpired(ctx, sweep)
	if err != nil {
		return err
	}
	r.Watched = append(r.Watched, owing...)
	r.Due = ledger.Names(r.Due, owing)
	if err := r.compareDue(ctx); err != nil {
		return err
	}
	if err := r.reread(ctx); err != nil {
		return err
	}
	if err := r.findUnlined(ctx, sweep); err != nil {
		return err
	}
	dropped, err := r.DB.Exec(ctx, dropGapsSQL, r.Lane)
	r.recount = dropped.RowsAffected() > 0
	return machine.Wrap("remove usage that has got its line", err)
}

func (r *round) planner() *planner {
	return &planner{surveyor: surveyor{Config: &r.config, progress: &r.progress, now: r.now}, feed: r.feed, budget: r.budget}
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
		lines, unread := r.planner().compareAgain(ctx, q)
		r.unread = cmp.Or(r.unread, unread)
		if r.Revised = r.Revised[1:]; unread != nil {
			r.Revised = append(r.Revised, q.Invoice)
			continue
		}
		if slices.ContainsFunc(lines, func(l Result) bool { return l.Void }) {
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

// compareNews compares the lines of the invoices that were finalized since the last round. It reads the events first,
// if they are wanted.
func (r *round) compareNews(ctx context.Context, withEvents bool) error {
	if err := r.prepareVisits(ctx); err != nil {
		return err
	}
	if r.budget.Max == 0 {
		r.unread = ErrBudget
		return nil
	}
	meters, unread := r.Records.MetersByEvent(ctx) // the lane keeps them anyway
	if r.unread = unread; unread != nil {
		return nil
	}
	var lines []Line
	var invoices int
	size := firstPortion
	var failed error
	customers := map[string]bool{}
	take := func(more []Line) error {
		lines = append(lines, more...)
		for i := range more {
			customers[more[i].Customer] = true
		}
		if invoices++; invoices < invoicesAtOnce && len(customers) < size {
			return nil
		}
		if withEvents {
			r.followEvents(ctx)
		}
		began := time.Now()
		if failed = r.compare(ctx, results(lines, meters, nil, "")); failed == nil {
			size = nextPortion(size, began)
			failed = r.checkpoint(ctx, true)
		}
		lines = nil
		invoices = 0
		clear(customers)
		return failed
	}
	if feed, follows := r.feed.(follower); follows {
		unread = feed.Follow(ctx, &r.Position, r.now, r.budget, take)
	} else {
		lines, unread = r.feed.News(ctx, &r.Position, r.now, r.budget)
	}
	if failed != nil {
		return failed
	}
	if r.unread = cmp.Or(unread, r.unread); unread == nil {
		r.ReadAt = r.now
		if withEvents {
			r.followEvents(ctx)
		}
	}
	return r.compare(ctx, results(lines, meters, nil, ""))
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

// compare compares new lines, and again the recent ones of their customers, who are then no longer due.
func (r *round) compare(ctx context.Context, news []Result) error {
	slices.SortStableFunc(news, func(a, b Result) int { return cmp.Compare(a.Customer, b.Customer) })
	for some := range slices.Chunk(ledger.Names(customersOf(news)), customersAtOnce) {
		n := sort.Search(len(news), func(i int) bool { return news[i].Customer > some[len(some)-1] })
		if err := r.compareAmong(ctx, news[:n], some); err != nil {
			return err
		}
		news = news[n:]
		r.Due = slices.DeleteFunc(r.Due, func(customer string) bool {
			_, compared := slices.BinarySearch(some, customer)
			return compared
		})
	}
	return nil
}

func (r *round) compareDue(ctx context.Context) error {
	return r.drain(ctx, &r.Due, func(some []string) error { return r.compareAmong(ctx, nil, some) })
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

// listingsTried is how often a sweep begins to list them. A listing can't be continued, and settling waits for it.
const listingsTried = 3

var errInterrupted = errors.New("the relay keeps stopping while it lists the subscriptions: find out why it restarts")

// findUnlined looks for usage without a line: in a sweep among all customers, otherwise among the watched ones.
func (r *round) findUnlined(ctx context.Context, sweep bool) (err error) {
	search := r.planner()
	search.subscriptions = map[string][]Subscription{}
	lists := sweep && r.Unlisted <= 0 || len(r.Unsurveyed) > 0
	if lists && r.resumed {
		r.Listings++
		if err := r.save(ctx); err != nil {
			return err
		}
	}
	if sweep {
		r.SweptAt = r.now
		r.SweepBegan = time.Time{}
		r.Unlisted = max(0, r.Unlisted-1)
		r.Unsurveyed = nil
	}
	if lists {
		if listed, err := r.searchAll(ctx, search); listed || err != nil {
			return err
		}
	}
	if r.Stage < searching {
		r.Stage = searching
		r.Unasked = ledger.Names(r.Unasked, r.Watched)
		r.Watched = nil
	}
	drafted := map[string]bool{}
	for _, d := range r.Position.Drafts {
		drafted[d.Customer] = drafted[d.Customer] || !d.Stalled || r.now.Sub(d.Created) > 2*settle.DraftLag
	}
	return r.drain(ctx, &r.Unasked, func(some []string) error {
		clear(search.subscriptions)
		var asked []string
		for _, customer := range some {
			if drafted[customer] || r.unread != nil {
				r.Watched = append(r.Watched, customer)
			} else if found, unread := r.feed.Subscriptions(ctx, customer, r.budget); unread != nil {
				r.Watched = append(r.Watched, customer)
				r.unread = unread
			} else {
				asked = append(asked, customer)
				search.subscriptions[customer] = found
			}
		}
		if asked == nil {
			return nil
		}
		r.followEvents(ctx)
		early, err := search.unlined(ctx, asked)
		r.Watched = append(r.Watched, early...)
		return err
	})
}

// searchAll lists all subscriptions, and searches all customers, or those whom an interrupted sweep has left. It returns
// false if the provider hasn't listed them.
func (r *round) searchAll(ctx context.Context, search *planner) (listed bool, err error) {
	if search.said, err = r.config.payers(ctx); err != nil || r.ActiveAt.IsZero() && len(search.said) == 0 {
		return true, err
	}
	share := &Budget{Max: (r.budget.Max - r.budget.Used + 1) / 2}
	var subscriptions []Subscription
	unread := errInterrupted
	if r.Listings <= listingsTried {
		subscriptions, unread = r.feed.Subscriptions(ctx, "", share)
	}
	r.Listings = 0
	r.budget.Used += share.Used
	r.Unlisted = max(0, share.Used-1) * listingsLeft / max(r.budget.Max, 1)
	if r.Unswept = ""; unread != nil {
		r.Unswept = "usage without a line isn't looked for: " + words(unread)
		r.Unsurveyed = nil
		return false, nil
	}
	for _, s := range subscriptions {
		search.subscriptions[s.Customer] = append(search.subscriptions[s.Customer], s)
	}
	if len(r.Unsurveyed) == 0 {
		if r.Unsurveyed, err = r.unsteady(ctx, search); err != nil {
			return true, err
		}
		r.Stage = searching
		r.Watched = nil
		r.Unasked = nil
	} else {
		r.followEvents(ctx) // the terms must be as recent as the subscriptions
	}
	err = r.drain(ctx, &r.Unsurveyed, func(some []string) error {
		early, err := search.sweep(ctx, some)
		r.Watched = append(r.Watched, early...)
		return err
	})
	if err != nil && !errors.Is(err, errPaused) || len(r.Unsurveyed) > 0 {
		return true, err
	}
	search.budget = r.share()
	unnoted := search.noteUnpriced(ctx, subscriptions)
	r.budget.Used += search.budget.Used
	return true, cmp.Or(unnoted, err)
}
