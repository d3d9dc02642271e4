package invoice

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/debts"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/gaps"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
)

// round is one turn of a Keeper. It stores results before its progress, so a crash only repeats a portion.
type round struct {
	*Keeper
	progress.Progress
	saving saving

	config  scope.Config
	feed    feeds.Feed
	budget  *feeds.Budget
	whoPays func() (gaps.Payers, error)
	now     time.Time // the database's
	problem error     // the first thing that the provider didn't tell

	carried, writtenOff, free []store.Decision

	active []string // the names of the customers with new items
	listed bool     // a sweep has listed the subscriptions

	deletedDue []string // the deleted customers to search

	moreToConfirm   bool  // the time has run out while items were confirmed
	recount         bool  // lines may have been deleted since they were counted
	databaseMissing bool  // a database was missing from the start
	eventsAsked     bool  // it has asked for events
	eventsErr       error // why it hasn't got them all
	listingErr      error // why it hasn't listed the subscriptions
}

// noteProblem keeps the first error after which the round goes on. err may be nil.
func (r *round) noteProblem(err error) {
	if r.problem == nil {
		r.problem = err
	}
}

// hasAllInvoices reports whether this round has read all new invoices.
func (r *round) hasAllInvoices() bool { return r.ReadAt.Equal(r.now) }

// drain empties a list of the progress, a portion at a time.
func (r *round) drain(ctx context.Context, queue *[]string, do func(some []string) error) error {
	size := firstPortion
	for len(*queue) > 0 {
		began := time.Now()
		n, err := r.fitting(ctx, (*queue)[:min(size, len(*queue))])
		if err != nil {
			return err
		}
		if err := do((*queue)[:n:n]); err != nil {
			return err
		}
		size = nextPortion(size, began)
		*queue = (*queue)[n:]
		if err := r.checkpoint(ctx, len(*queue) > 0); err != nil {
			return err
		}
	}
	return nil
}

const checkpointSQL = `, invoices_progress = $4::text::jsonb, allotment = $5`

// checkpoint saves the progress if more portions follow, or if the last save is a while ago. It returns errPaused if
// the time is up. ALL THAT THE PROGRESS HAS PASSED MUST BE STORED, OR BE IN ONE OF ITS LISTS.
func (r *round) checkpoint(ctx context.Context, more bool) error {
	p := &r.saving
	paused := time.Now().After(p.deadline)
	if since := time.Since(p.saved); !paused && (since < p.cost || !more && since < portionTakes) {
		return ctx.Err()
	}
	if err := r.save(ctx); err != nil || !paused {
		return err
	}
	return errPaused
}

func (r *round) save(ctx context.Context) error {
	p := &r.saving
	if err := errors.Join(ctx.Err(), r.spend(ctx)); err != nil {
		return err
	}
	reads := allotment(&r.Position, r.feed, r.now)
	text, err := json.Marshal(&r.Progress)
	if err == nil {
		err = p.turn.Save(ctx, checkpointSQL, string(text), reads)
	}
	p.saved = time.Now()
	p.cost = time.Duration(len(text)/savedPerSecond) * time.Second
	return fetch.Wrap("save how far invoices are compared", err)
}

// errPaused ends a round whose time is up. Its progress is saved, and the next one is due at once.
var errPaused = errors.New("the round goes on in the next turn")

// saving is what a round knows about its turn and its saves.
type saving struct {
	turn     joblease.Lease
	deadline time.Time
	saved    time.Time
	cost     time.Duration // of that save, by savedPerSecond
	spent    int           // the requests that are deducted
}

// share returns the requests for one listing. What is left must last for a month of sweeps.
func (r *round) share() *feeds.Budget {
	return &feeds.Budget{Max: min(r.budget.Max-r.budget.Used, max(1, r.budget.Max/30))}
}

// spend deducts the requests that the round has made since it last did.
func (r *round) spend(ctx context.Context) error {
	requests := r.budget.Used - r.saving.spent
	r.saving.spent = r.budget.Used
	return r.Reads.Spend(ctx, requests)
}

func (r *round) surveyor() *gaps.Surveyor {
	return gaps.NewSurveyor(&r.config, &r.Progress, r.budget, r.now, r.whoPays)
}

func (r *round) planner() *debts.Planner { return &debts.Planner{Surveyor: r.surveyor()} }

const (
	// paidFor is how long a paid invoice counts. It bridges a month of 31 days.
	paidFor = 32 * 24 * time.Hour
	// leastVisited is the least number of customers for whom a provider without an allotment is given one.
	leastVisited = 500
)

// allotment returns how many reads the provider allows the account in 30 days, as far as its invoices show. It forgets
// those that no longer count. A provider that is asked customer by customer has no such rule, so each customer counts.
func allotment(p *feeds.Position, feed feeds.Feed, now time.Time) int {
	if _, visits := feed.(*feeds.Visitor); visits {
		return allowance.PerPayment * max(leastVisited, len(p.Visits))
	}
	payments := 0
	oldest := now.Add(-paidFor).UTC().Format(time.DateOnly)
	maps.DeleteFunc(p.Paid, func(day string, _ int) bool { return day <= oldest })
	for _, n := range p.Paid {
		payments += n
	}
	return allowance.PerPayment * payments
}
