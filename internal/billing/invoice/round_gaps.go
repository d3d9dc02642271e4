package invoice

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/gaps"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// listingsLeft is for how many listings of all subscriptions the requests must suffice, if each sweep is to make one.
const listingsLeft = 90

// listingsTried is how often a sweep begins to list them. A listing can't be continued, and settling waits for it.
const listingsTried = 4

var errInterrupted = errors.New("the relay keeps stopping while it lists the subscriptions: find out why it restarts")

// searchAll looks for usage without a line among all customers, or those whom an interrupted sweep has left.
func (r *round) searchAll(ctx context.Context) error {
	if r.Sweeping() {
		r.SweptAt = r.now
		r.SweepBegan = time.Time{}
		r.SweepsUntilListing--
		if err := store.TrimReleases(ctx, &r.config); err != nil {
			r.noteProblem(err)
		}
	}
	if !r.Surveying() {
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
		r.SweepProblem = "weir can't look for usage that is on no invoice: " + words(unread)
		r.ToSweep = nil
		r.listingErr = unread
		if errors.Is(unread, feeds.ErrPermission) {
			r.SweepsUntilListing = -1 // the next round tries again
		}
		return nil
	}
	r.SweepProblem = ""
	search := r.surveyor()
	search.Know(subscriptions)
	r.listed = true
	r.followEvents(ctx) // the terms must be as recent as the subscriptions
	if err := r.beginSurvey(ctx, search); err != nil {
		return err
	}
	return r.sweepSome(ctx, search, &r.ToSweep)
}

// sweepSome searches some customers, once the subscriptions of all are known.
func (r *round) sweepSome(ctx context.Context, search *gaps.Surveyor, customers *[]string) error {
	if _, visits := r.feed.(*feeds.Visitor); !visits && r.Mode == "test" {
		search.Probes = r.share()
	}
	return r.drain(ctx, customers, func(some []string) error {
		if search.Probes == nil {
			return search.Sweep(ctx, some)
		}
		before := search.Probes.Used
		err := search.Sweep(ctx, some)
		r.budget.Used += search.Probes.Used - before
		return err
	})
}

// listSubscriptions lists those of all customers, and notes how many sweeps must then do without.
func (r *round) listSubscriptions(ctx context.Context) (all []feeds.Subscription, unread error) {
	share := &feeds.Budget{Max: (r.budget.Max - r.budget.Used + 1) / 2}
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
func (r *round) beginSurvey(ctx context.Context, search *gaps.Surveyor) (err error) {
	if len(r.ToSweep) > 0 {
		return nil
	}
	r.ToSweep, err = r.customersToSweep(ctx, search)
	r.Stage = progress.Searching
	r.Watched = nil
	r.ToAsk = nil
	r.Unsure = nil
	search.Budget = r.share()
	r.noteProblem(search.NoteUnsent(ctx))
	r.budget.Used += search.Budget.Used
	return err
}

// searchWatched looks for usage without a line among the watched customers, unless a sweep has.
func (r *round) searchWatched(ctx context.Context) error {
	search := r.surveyor()
	if r.Stage < progress.Searching {
		r.Stage = progress.Searching
		r.ToAsk = ledger.Names(r.ToAsk, r.Watched)
		r.Watched = nil
	}
	drafted := map[string]bool{}
	for _, d := range r.Position.Drafts {
		drafted[d.Customer] = drafted[d.Customer] || !d.Stalled || r.now.Sub(d.Created) > 2*settle.DraftLag
	}
	return r.drain(ctx, &r.ToAsk, func(some []string) error {
		clear(search.Subscriptions)
		var asked []string
		for _, customer := range some {
			if drafted[customer] || r.problem != nil {
				r.Watched = append(r.Watched, customer)
				continue
			}
			if err := search.Ask(ctx, customer); err != nil {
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
		return search.FindGaps(ctx, asked)
	})
}

func (r *round) dropGaps(ctx context.Context) (err error) {
	r.recount, err = store.DropGaps(ctx, r.DB, r.Lane)
	return err
}

// customersToSweep returns the customers whom a sweep searches for usage without a line. It leaves out a resting one whose
// subscription bills each meter of the standing policy, as long as the provider's events would tell of a change.
func (r *round) customersToSweep(ctx context.Context, search *gaps.Surveyor) ([]string, error) {
	all, err := search.Everybody(ctx)
	if err != nil || len(r.WriteOffUpTo) == 0 || !r.Events.Covered().Has(r.now.Add(-time.Hour)) {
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
	billsAll := func(s feeds.Subscription) bool {
		for name := range r.WriteOffUpTo {
			if s.Of(meters[name].ID, nil).Periods == nil {
				return false
			}
		}
		return s.Charges(r.now)
	}
	return slices.DeleteFunc(all, func(customer string) bool {
		return rests[customer] && slices.ContainsFunc(search.Subscriptions[customer], billsAll)
	}), nil
}
