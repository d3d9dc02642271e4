package invoice

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// newItemsAtOnce is how many new items the database adds up in one statement.
const newItemsAtOnce = 100_000

// noteDatabases makes a sweep due if the databases aren't those of the last round.
func (r *round) noteDatabases() {
	before := r.SeenIn
	if before == nil && !r.config.several() {
		before = map[string][2]int64{"": r.Seen}
	}
	seen := map[string][2]int64{}
	for _, d := range r.config.ledger() {
		seen[d.Label] = before[d.Label]
	}
	if !maps.EqualFunc(before, seen, func(_, _ [2]int64) bool { return true }) {
		r.SweptAt = time.Time{}
		r.SweepBegan = time.Time{}
		r.Stage = starting
	}
	r.Seen = seen[""]
	r.SeenIn = nil
	if r.config.several() {
		r.SeenIn = seen
	}
}

func (r *round) see(label string, twice, once int64) {
	if r.config.several() {
		r.SeenIn[label] = [2]int64{twice, once}
	} else {
		r.Seen = [2]int64{twice, once}
	}
}

// in calls do with a snapshot of one database.
func (r *round) in(ctx context.Context, label string, do func(ledger.Part) error) error {
	return r.config.ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		if d.Label != label {
			return nil
		}
		return d.Snapshot(ctx, func(tx pgx.Tx) error {
			d.DB = tx
			return do(d)
		})
	})
}

// firstUse has the time of each customer's earliest usage among some items.
type firstUse map[string]time.Time

func (all firstUse) note(e *ledger.Entry) {
	if e.Customer != "" {
		all[e.Customer] = ledger.Earlier(cmp.Or(all[e.Customer], e.At), e.At)
	}
}

// touchedSQL returns the customers with a line that ends after usage of $3 and $4.
const touchedSQL = `
SELECT DISTINCT l.customer
  FROM unnest($3::text[], $4::timestamptz[]) u (customer, at)
  JOIN weir.invoice_lines l ON (l.exporter, l.mode, l.customer) = ($1, $2, u.customer) AND l.period_end + interval '1 minute' > u.at`

// touch makes the customers due whose lines may get another result by some usage.
func (r *round) touch(ctx context.Context, used firstUse) error {
	if len(used) == 0 {
		return nil
	}
	var names []string
	var times []time.Time
	for name, at := range used {
		names = append(names, name)
		times = append(times, at)
	}
	if _, visits := r.feed.(*visitor); visits {
		names = r.Position.follow(names, r.now)
	}
	customers, err := fetch.Values[string](ctx, r.DB, "read the lines of new items", touchedSQL, r.Lane, r.Mode, names, times)
	r.Due = ledger.Names(r.Due, customers)
	return err
}

const unsettledSQL = `
SELECT DISTINCT customer || '' FROM weir.invoice_lines WHERE unsettled AND exporter = $1 AND mode = $2 AND invoice <> ''`

// touchWaiting makes the customers due who have an unsettled line, or a held window in a line.
func (r *round) touchWaiting(ctx context.Context) error {
	held := firstUse{}
	for _, d := range r.config.ledger() {
		if err := r.in(ctx, d.Label, func(d ledger.Part) error { return d.EachHeld(ctx, r.From, held.note) }); err != nil {
			return err
		}
	}
	customers, err := fetch.Values[string](ctx, r.DB, "read invoice lines", unsettledSQL, r.Lane, r.Mode)
	r.Due = ledger.Names(r.Due, customers)
	return cmp.Or(err, r.touch(ctx, held))
}

// sweepsPerTurn is in how many sweeps a customer has one turn, if nothing calls for more.
const sweepsPerTurn = 7

// restingSQL returns the customers whose recent lines are all equal, unless turn $5 of $4 is theirs.
const restingSQL = `SELECT customer` + allRecentSQL + `
 GROUP BY 1
HAVING every(status = 'equal' AND invoice <> '') AND abs(hashtext(customer) % $4) <> $5`

// resting counts a turn, and returns the customers whom it may leave out. New items and invoices make them due anyway.
// It returns none if they are few.
func (r *round) resting(ctx context.Context, turn *int) (map[string]bool, error) {
	*turn = (*turn + 1) % sweepsPerTurn
	names, err := fetch.Values[string](ctx, r.DB, "read invoice lines", restingSQL,
		r.Lane, r.Mode, r.now.Add(-recent), sweepsPerTurn, *turn)
	rests := map[string]bool{}
	for _, name := range names {
		rests[name] = len(names) > customersAtOnce && !r.SweptAt.IsZero()
	}
	return rests, err
}

// touchAll makes the customers of a sweep due.
func (r *round) touchAll(ctx context.Context) error {
	rests, err := r.resting(ctx, &r.CompareTurn)
	return cmp.Or(err, r.touchAllBut(ctx, rests))
}

// touchAllBut makes the other customers with a recent line due.
func (r *round) touchAllBut(ctx context.Context, rests map[string]bool) error {
	customers, err := r.config.customers(ctx, r.now.Add(-recent))
	r.Due = ledger.Names(r.Due, slices.DeleteFunc(customers, func(name string) bool { return rests[name] }))
	return err
}

// unsteady returns the customers whom a sweep searches for usage without a line. It leaves out a resting one whose
// subscription bills each meter of the standing policy, as long as the provider's events would tell of a change.
func (r *round) unsteady(ctx context.Context, search *planner) ([]string, error) {
	all, err := search.everybody(ctx)
	if err != nil || len(r.WriteOffUpTo) == 0 || !r.Events.known().Has(r.now.Add(-time.Hour)) {
		return all, err
	}
	meters, unread := r.Records.MetersByEvent(ctx)
	rests, err := r.resting(ctx, &r.SurveyTurn)
	for _, customer := range slices.Concat(r.Watched, r.Unasked) {
		delete(rests, customer)
	}
	for _, d := range r.Position.Drafts {
		delete(rests, d.Customer)
	}
	billsAll := func(s Subscription) bool {
		for name := range r.WriteOffUpTo {
			if s.of(meters[name].ID, nil).Periods == nil {
				return false
			}
		}
		return s.charges(r.now)
	}
	return slices.DeleteFunc(all, func(customer string) bool {
		return rests[customer] && slices.ContainsFunc(search.subscriptions[customer], billsAll)
	}), cmp.Or(unread, err)
}

// touchNew makes the customers due who have new items in a line.
func (r *round) touchNew(ctx context.Context) error {
	for _, d := range r.config.ledger() {
		if err := r.touchNewIn(ctx, d); err != nil {
			return err
		}
	}
	_, visits := r.feed.(*visitor)
	return r.drain(ctx, &r.Unseen, func(some []string) error {
		if !visits && r.ActiveAt.Equal(r.now) { // it only has to know that there are items
			return nil
		}
		for _, d := range r.config.ledger() {
			used, err := r.touchItems(ctx, d, ledger.OfCustomers(some).Since(r.now.Add(-lookBack)))
			if err != nil {
				return err
			} else if used {
				r.ActiveAt = r.now
			}
		}
		return nil
	})
}

// portionEndSQL returns the id that ends a portion after $1, or $3.
const portionEndSQL = `SELECT least((SELECT id FROM weir.deliveries WHERE id > $1 ORDER BY id OFFSET $2 LIMIT 1), $3)`

func (r *round) touchNewIn(ctx context.Context, d ledger.Part) error {
	was := cmp.Or(r.SeenIn[d.Label], r.Seen)
	var top int64
	err := r.in(ctx, d.Label, func(d ledger.Part) (err error) {
		top, err = fetch.Value[int64](ctx, d.DB, "read the latest item", `SELECT coalesce(max(id), 0) FROM weir.deliveries`)
		if err != nil {
			return err
		} else if was[0] > 0 {
			newest := ledger.Between(was[1], top).Since(r.From).Latest(1)
			return d.Each(ctx, newest, func(*ledger.Entry) { r.ActiveAt = r.now })
		}
		names, err := ledger.Ledger{d}.Customers(ctx, r.now.Add(-lookBack)) // all items are new, and may be years' worth
		r.Unseen = ledger.Names(r.Unseen, names)
		return err
	})
	if err == nil && (was[0] == 0 && top > 0 || top < was[1]) { // a failover takes ids back
		err = r.touchAllBut(ctx, nil)
	}
	for from := was[0]; err == nil && 0 < from && from < top; {
		var to int64
		err = r.in(ctx, d.Label, func(d ledger.Part) (err error) {
			to, err = fetch.Value[int64](ctx, d.DB, "read new items", portionEndSQL, from, newItemsAtOnce, top)
			return err
		})
		if err == nil {
			_, err = r.touchItems(ctx, d, ledger.Between(from, to).Since(r.From))
		}
		if from = to; err == nil && to < top {
			r.see(d.Label, to, max(to, was[1]))
			err = r.checkpoint(ctx, true)
		}
	}
	r.see(d.Label, min(was[1], top), top)
	return err
}

// touchItems is touch for some items of a database, and for the usage that they cancel. It reports whether there are any.
func (r *round) touchItems(ctx context.Context, d ledger.Part, items ledger.Selection) (found bool, err error) {
	used := firstUse{}
	var cancellations []int64
	err = r.in(ctx, d.Label, func(d ledger.Part) error {
		return d.EachRun(ctx, items, &ledger.Runs{Suffices: func(*ledger.Entry) bool { return true }}, func(e *ledger.Entry) {
			found = true
			used.note(e)
			if e.Kind == ledger.Cancellation {
				cancellations = append(cancellations, e.ID)
			}
		})
	})
	if err == nil && cancellations != nil {
		err = r.config.ledger().Changes(ctx, d, ledger.ByID(cancellations), used.note)
	}
	if err != nil {
		return false, err
	}
	return found, r.touch(ctx, used)
}
