package invoice

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// listingsLeft is for how many listings of all subscriptions the requests must suffice, if each sweep is to make one.
const listingsLeft = 90

// listingsTried is how often a sweep begins to list them. A listing can't be continued, and settling waits for it.
const listingsTried = 4

var errInterrupted = errors.New("the relay keeps stopping while it lists the subscriptions: find out why it restarts")

// searchAll looks for usage without a line among all customers, or those whom an interrupted sweep has left.
func (r *round) searchAll(ctx context.Context) error {
	if r.sweeping() {
		r.SweptAt = r.now
		r.SweepBegan = time.Time{}
		r.SweepsUntilListing--
	}
	if !r.surveying() {
		return nil
	}
	if said, err := r.whoPays(); err != nil || r.ActiveAt.IsZero() && len(said) == 0 {
		r.SweepsUntilListing = 0
		return err
	}
	r.Listings++
	if err := r.save(ctx); err != nil {
		return err
	}
	subscriptions, unread := r.listSubscriptions(ctx)
	if unread != nil {
		r.SweepProblem = "usage without a line isn't looked for: " + words(unread)
		r.ToSweep = nil
		r.listingErr = unread
		if errors.Is(unread, ErrPermission) {
			r.SweepsUntilListing = -1 // the next round tries again
		}
		return nil
	}
	r.SweepProblem = ""
	search := r.planner()
	search.know(subscriptions)
	r.listed = true
	r.followEvents(ctx) // the terms must be as recent as the subscriptions
	if err := r.beginSurvey(ctx, search); err != nil {
		return err
	}
	return r.sweepSome(ctx, search, &r.ToSweep)
}

// know takes the subscriptions of all customers.
func (c *surveyor) know(subscriptions []Subscription) {
	for i, s := range subscriptions {
		if others := c.subscriptions[s.Customer]; others != nil {
			c.subscriptions[s.Customer] = append(others, s)
		} else { // most customers have one, which needs no copy
			c.subscriptions[s.Customer] = subscriptions[i : i+1 : i+1]
		}
	}
}

// sweepSome searches some customers, once the subscriptions of all are known.
func (r *round) sweepSome(ctx context.Context, search *planner, customers *[]string) error {
	if _, visits := r.feed.(*visitor); !visits && r.Mode == "test" {
		search.probes = r.share()
	}
	return r.drain(ctx, customers, func(some []string) error {
		if search.probes == nil {
			return search.sweep(ctx, some)
		}
		before := search.probes.Used
		err := search.sweep(ctx, some)
		r.budget.Used += search.probes.Used - before
		return err
	})
}

// listSubscriptions lists those of all customers, and notes how many sweeps must then do without.
func (r *round) listSubscriptions(ctx context.Context) (all []Subscription, unread error) {
	share := &Budget{Max: (r.budget.Max - r.budget.Used + 1) / 2}
	unread = errInterrupted
	if r.Listings <= listingsTried {
		all, unread = r.feed.Subscriptions(ctx, "", share)
	}
	r.Listings = 0
	r.budget.Used += share.Used
	r.ListingCost = share.Used
	r.SweepsUntilListing = max(0, share.Used-1) * listingsLeft / max(r.budget.Max, 1)
	return all, unread
}

// beginSurvey lists the customers of a sweep, who include the watched ones, unless some are left. It also has
// the usage noted that was never sent.
func (r *round) beginSurvey(ctx context.Context, search *planner) (err error) {
	if len(r.ToSweep) > 0 {
		return nil
	}
	r.ToSweep, err = r.customersToSweep(ctx, search)
	r.Stage = searching
	r.Watched = nil
	r.ToAsk = nil
	r.Unsure = nil
	search.budget = r.share()
	r.noteProblem(search.noteUnsent(ctx))
	r.budget.Used += search.budget.Used
	return err
}

// searchWatched looks for usage without a line among the watched customers, unless a sweep has.
func (r *round) searchWatched(ctx context.Context) error {
	search := r.planner()
	if r.Stage < searching {
		r.Stage = searching
		r.ToAsk = ledger.Names(r.ToAsk, r.Watched)
		r.Watched = nil
	}
	drafted := map[string]bool{}
	for _, d := range r.Position.Drafts {
		drafted[d.Customer] = drafted[d.Customer] || !d.Stalled || r.now.Sub(d.Created) > 2*settle.DraftLag
	}
	return r.drain(ctx, &r.ToAsk, func(some []string) error {
		clear(search.subscriptions)
		var asked []string
		for _, customer := range some {
			if drafted[customer] || r.problem != nil {
				r.Watched = append(r.Watched, customer)
				continue
			}
			if err := search.ask(ctx, customer); err != nil {
				r.noteProblem(err)
				r.Watched = append(r.Watched, customer)
				continue
			}
			asked = append(asked, customer)
		}
		if asked == nil {
			return nil
		}
		r.followEvents(ctx)
		return search.findGaps(ctx, asked)
	})
}

func (r *round) dropGaps(ctx context.Context) error {
	dropped, err := r.DB.Exec(ctx, dropGapsSQL, r.Lane)
	r.recount = dropped.RowsAffected() > 0
	return machine.Wrap("remove usage that has got its line", err)
}

// dropGapsSQL removes the empty gaps about which nothing was decided. One that its period covers outlasts the proof.
const dropGapsSQL = `
DELETE FROM weir.invoice_lines
 WHERE exporter = $1 AND invoice = '' AND status = 'equal' AND carries = 0 AND written_off = 0
   AND facts #> '{Gap,covered}' IS NULL`

// customersToSweep returns the customers whom a sweep searches for usage without a line. It leaves out a resting one whose
// subscription bills each meter of the standing policy, as long as the provider's events would tell of a change.
func (r *round) customersToSweep(ctx context.Context, search *planner) ([]string, error) {
	all, err := search.everybody(ctx)
	if err != nil || len(r.WriteOffUpTo) == 0 || !r.Events.known().Has(r.now.Add(-time.Hour)) {
		return all, err
	}
	meters, err := r.Records.MetersByEvent(ctx)
	if err != nil {
		return nil, err
	}
	rests, err := r.resting(ctx, &r.SurveyTurn)
	if err != nil {
		return nil, err
	}
	for _, customer := range slices.Concat(r.Watched, r.ToAsk) {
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
	}), nil
}
