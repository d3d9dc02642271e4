package periods

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// This file judges the subscriptions that have ended before any tenant was seen to name their customer.

// trialReader is a Provider whose subscriptions can have trials.
type trialReader interface {
	// OnlyTrial reports whether a subscription has ended within the trial that it began with. It makes one request.
	OnlyTrial(ctx context.Context, subscription string) (bool, error)
}

// shortSubscription is the length below which an application may never have stored the customer, as when it cancels a
// duplicate sign-up at once.
const shortSubscription = time.Hour

const freeUsageSQL = `
SELECT EXISTS (SELECT FROM weir.windows WHERE free IS NOT NULL AND meter = ANY ($1) AND to_at > $2 AND from_at < $3)`

// mayBeOwed reports whether an ended subscription may have had usage to bill. A trial has none. A short subscription
// has some only if a free tenant used the meter at that time.
func (r *round) mayBeOwed(ctx context.Context, p subscriber) (bool, error) {
	if p.Ended.Sub(p.Added) < shortSubscription {
		used, err := r.hadFreeUsage(ctx, p)
		if err != nil || !used {
			return false, err
		}
	}
	trial, err := r.wasTrial(ctx, p.Subscription)
	return !trial, err
}

// hadFreeUsage reports whether any database has a free window of the subscription's meter that overlaps it.
func (r *round) hadFreeUsage(ctx context.Context, p subscriber) (bool, error) {
	var names []string
	for _, m := range r.Meters {
		if r.meters[m.Event] == p.Meter {
			names = append(names, m.Name)
		}
	}
	for _, db := range r.allDatabases() {
		used, err := fetch.Value[bool](ctx, db, "read free usage", freeUsageSQL, names, p.Added, p.Ended)
		if err != nil || used {
			return used, err
		}
	}
	return false, nil
}

func (r *round) allDatabases() []machine.DB {
	databases := []machine.DB{r.DB}
	for _, d := range r.Databases[min(1, len(r.Databases)):] {
		databases = append(databases, d.DB)
	}
	return databases
}

// wasTrial asks the provider once about each subscription.
func (r *round) wasTrial(ctx context.Context, subscription string) (bool, error) {
	provider, hasTrials := r.Provider.(trialReader)
	trial, asked := r.state.Trials[subscription]
	if asked || !hasTrials {
		return trial, nil
	}
	if err := r.spend(ctx); err != nil {
		return false, err
	}
	trial, err := provider.OnlyTrial(ctx, subscription)
	if err != nil {
		return false, err
	}
	if r.state.Trials == nil {
		r.state.Trials = map[string]bool{}
	}
	r.state.Trials[subscription] = trial
	return trial, nil
}

// forgetTrials keeps only the subscriptions in s.Trials that have ended lately.
func (s *State) forgetTrials(subscribers []subscriber) {
	maps.DeleteFunc(s.Trials, func(id string, _ bool) bool {
		return !slices.ContainsFunc(subscribers, func(p subscriber) bool { return p.Subscription == id })
	})
}
