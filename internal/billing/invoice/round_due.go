package invoice

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/events"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// newItemsAtOnce is how many new items the database adds up in one statement.
const newItemsAtOnce = 100_000

// noteDatabases makes a sweep due if the databases aren't those of the last round.
func (r *round) noteDatabases() {
	before := r.SeenIn
	if before == nil {
		before = map[string][2]int64{"": r.Seen}
	}
	seen := map[string][2]int64{}
	for _, d := range r.config.Ledger() {
		seen[d.Label] = before[d.Label]
	}
	if !maps.EqualFunc(before, seen, func(_, _ [2]int64) bool { return true }) {
		r.SweptAt = time.Time{}
		r.SweepBegan = time.Time{}
		r.Stage = progress.Starting
	}
	r.SeenIn = seen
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

// touch makes the customers due whose lines may get another result by the usage that read notes in each database.
// The calls of read don't overlap, so they may change the round.
func (r *round) touch(ctx context.Context, read func(context.Context, ledger.Part, firstUse) error) error {
	used := firstUse{}
	var mu sync.Mutex
	err := r.config.Ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		mu.Lock()
		defer mu.Unlock()
		return read(ctx, d, used)
	})
	if err != nil {
		return err
	}
	var names []string
	var times []time.Time
	for name, at := range used {
		names = append(names, name)
		times = append(times, at)
	}
	r.active = append(r.active, names...)
	if _, visits := r.feed.(*feeds.Visitor); visits {
		names = r.Position.Follow(names, r.now)
	}
	customers, err := fetch.Values[string](ctx, r.DB, "read the lines of new items", touchedSQL, r.Lane, r.Mode, names, times)
	r.Due = ledger.Names(r.Due, customers)
	return err
}

const unsettledSQL = `
SELECT DISTINCT customer || '' FROM weir.invoice_lines WHERE unsettled AND exporter = $1 AND mode = $2 AND invoice <> ''`

// touchWaiting makes the customers due who have an unsettled line, or a held window in a line.
func (r *round) touchWaiting(ctx context.Context) error {
	err := r.touch(ctx, func(ctx context.Context, d ledger.Part, held firstUse) error {
		return d.EachHeld(ctx, r.From, held.note)
	})
	if err != nil {
		return err
	}
	customers, err := fetch.Values[string](ctx, r.DB, "read invoice lines", unsettledSQL, r.Lane, r.Mode)
	r.Due = ledger.Names(r.Due, customers)
	return err
}

// sweepsPerTurn is in how many sweeps a customer has one turn, if nothing calls for more.
const sweepsPerTurn = 7

// resting counts a turn, and returns the customers whom it may leave out. New items and invoices make them due anyway.
// It returns none if they are few.
func (r *round) resting(ctx context.Context, turn *int) (map[string]bool, error) {
	*turn = (*turn + 1) % sweepsPerTurn
	names, err := store.RestingCustomers(ctx, r.DB, r.Lane, r.Mode, r.now.Add(-store.Recent), sweepsPerTurn, *turn)
	rests := map[string]bool{}
	for _, name := range names {
		rests[name] = len(names) > progress.CustomersAtOnce && !r.SweptAt.IsZero()
	}
	return rests, err
}

// touchAll makes the customers of a sweep due.
func (r *round) touchAll(ctx context.Context) error {
	rests, err := r.resting(ctx, &r.CompareTurn)
	if err != nil {
		return err
	}
	return r.touchAllBut(ctx, rests)
}

// touchAllBut makes the other customers with a recent line due.
func (r *round) touchAllBut(ctx context.Context, rests map[string]bool) error {
	customers, err := store.Customers(ctx, &r.config, r.now.Add(-store.Recent))
	r.Due = ledger.Names(r.Due, slices.DeleteFunc(customers, func(name string) bool { return rests[name] }))
	return err
}

// allRuns lets the database add up all runs.
var allRuns = &ledger.Runs{Suffices: func(*ledger.Entry) bool { return true }}

// portionEndSQL returns the id that ends a portion after $1, and the highest one.
const portionEndSQL = `
SELECT least((SELECT id FROM weir.deliveries WHERE id > $1 AND $1 > 0 ORDER BY id OFFSET $2 LIMIT 1),
             (SELECT block * 256 FROM weir.packed_ids WHERE block > $1 / 256 AND $1 > 0 ORDER BY block OFFSET $2 / 256 LIMIT 1),
             top), top
  FROM greatest((SELECT id FROM weir.deliveries ORDER BY id DESC LIMIT 1), weir.last_packed_id(), 0) top`

// touchNew makes the customers due who have new items in a line.
func (r *round) touchNew(ctx context.Context) error {
	var more bool
	next := maps.Clone(r.SeenIn) // only the first id moves on
	portion := func(ctx context.Context, d ledger.Part, used firstUse) error {
		was := next[d.Label]
		var to, top int64
		if err := fetch.Rows(ctx, d.DB, "read new items", portionEndSQL, was[0], newItemsAtOnce).One(&to, &top); err != nil {
			return err
		}
		next[d.Label] = [2]int64{to, was[1]}
		r.SeenIn[d.Label] = [2]int64{min(was[1], top), top}
		switch {
		case was[0] == 0 && top > 0, top < was[1]: // years of items may be new, or a failover has taken ids back
			names, err := ledger.Ledger{d}.Customers(ctx, r.now.Add(-feeds.LookBack))
			if err != nil {
				return err
			}
			r.ToScan = ledger.Names(r.ToScan, names)
			r.active = append(r.active, names...)
			return r.touchAllBut(ctx, nil)
		case to < top:
			more = true
			r.SeenIn[d.Label] = [2]int64{to, max(to, was[1])}
		}
		return r.noteItems(ctx, d, ledger.Between(was[0], to).Since(r.From), used)
	}
	for {
		more = false
		if err := r.touch(ctx, portion); err != nil || !more {
			return err
		}
		if err := r.checkpoint(ctx, true); err != nil {
			return err
		}
	}
}

// touchOlder is touchNew for the recent items of the customers whom no round has seen.
func (r *round) touchOlder(ctx context.Context) error {
	_, visits := r.feed.(*feeds.Visitor)
	return r.drain(ctx, &r.ToScan, func(some []string) error {
		if !visits && r.ActiveAt.Equal(r.now) { // it only has to know that there are items
			return nil
		}
		return r.touch(ctx, func(ctx context.Context, d ledger.Part, used firstUse) error {
			return r.noteItems(ctx, d, ledger.OfCustomers(some).Since(r.now.Add(-feeds.LookBack)), used)
		})
	})
}

// noteItems notes the usage of some items of a database, and the usage that they cancel.
func (r *round) noteItems(ctx context.Context, d ledger.Part, items ledger.Selection, used firstUse) error {
	var cancellations []int64
	err := d.Snapshot(ctx, func(tx pgx.Tx) error {
		still := d
		still.DB = tx
		return still.EachRun(ctx, items, allRuns, func(e *ledger.Entry) {
			r.ActiveAt = r.now
			used.note(e)
			if e.Kind == ledger.Cancellation {
				cancellations = append(cancellations, e.ID)
			}
		})
	})
	if err != nil {
		return err
	}
	return r.config.Ledger().Changes(ctx, d, ledger.ByID(cancellations), used.note)
}

// takeAnswers applies new answers. It ends their questions itself, since a search can't once retention has removed
// items. What is no longer free is left to a search of all customers, which it makes due.
func (r *round) takeAnswers(ctx context.Context) error {
	if r.Answered != nil && slices.Equal(r.Answered, r.Answers) {
		return nil
	}
	if err := store.EndQuestions(ctx, r.DB, r.Lane, r.Answers); err != nil {
		return err
	}
	r.Answered = r.answers()
	r.SweepsUntilListing = -1
	return nil
}

// followEvents reads the provider's events, once a round, and notes what they make due.
func (r *round) followEvents(ctx context.Context) {
	if r.eventsAsked {
		return
	}
	r.eventsAsked = true
	share := r.share()
	news, err := events.Follow(ctx, &r.config, &r.Events, r.now, share)
	r.eventsErr = err
	r.noteProblem(err)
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
