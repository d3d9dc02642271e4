package periods

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// wakeEvery is how often unlisted customers are asked for although their rows haven't changed.
const wakeEvery = 24 * time.Hour

// hiding is a Provider whose List leaves out some subscriptions, as Stripe's does with those on a test clock.
type hiding interface {
	// OfCustomer returns all of a customer's subscriptions that haven't ended. The customer may be unknown.
	OfCustomer(ctx context.Context, customer string) ([]Subscription, error)
}

// unlistedShare is how many requests must be left for each customer that a round asks about.
const unlistedShare = 200

// findUnlisted asks about the customers without any known period: about those that were named since the previous round,
// and once a day about all.
func (r *round) findUnlisted(ctx context.Context, previous time.Time) error {
	provider, hides := r.Provider.(hiding)
	if !hides {
		return nil
	}
	customers, hints, err := r.allCustomers(ctx)
	if err != nil {
		return err
	}
	known, err := fetch.Values[string](ctx, r.DB, "read billing periods",
		`SELECT DISTINCT customer FROM weir.periods WHERE exporter = $1`, r.Lane)
	if err != nil {
		return err
	}
	for _, customer := range known {
		delete(customers, customer)
	}
	reserve := r.left - r.left/unlistedShare
	for customer := range customers { // in no order, so that each gets a turn
		if r.left <= reserve || hints[customer].Changed.Before(previous) && !r.state.Woken.Equal(r.now) {
			continue
		}
		if err := r.spend(ctx); err != nil {
			return err
		}
		found, err := provider.OfCustomer(ctx, customer)
		if err == nil {
			err = r.confirm(ctx, found...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
