package invoice

import "context"

func (r *round) planner() *planner {
	s := surveyor{Config: &r.config, progress: &r.progress, now: r.now, whoPays: r.whoPays}
	s.subscriptions = map[string][]Subscription{}
	return &planner{surveyor: s, feed: r.feed, budget: r.budget}
}

// share returns the requests for one listing. What is left must last for a month of sweeps.
func (r *round) share() *Budget {
	return &Budget{Max: min(r.budget.Max-r.budget.Used, max(1, r.budget.Max/30))}
}

// followEvents reads the provider's events, once a round, and notes what they make due.
func (r *round) followEvents(ctx context.Context) {
	if r.eventsAsked {
		return
	}
	r.eventsAsked = true
	share := r.share()
	news, err := r.config.followEvents(ctx, &r.Events, r.now, share)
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

// spend deducts the requests that the round has made since it last did.
func (r *round) spend(ctx context.Context) error {
	requests := r.budget.Used - r.saving.spent
	r.saving.spent = r.budget.Used
	return r.Reads.Spend(ctx, requests)
}
