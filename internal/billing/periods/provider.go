package periods

import (
	"context"
	"errors"
	"time"
)

// Provider reads subscriptions. Each method makes one request, unless a subscription has more items than fit into it.
type Provider interface {
	// Meters returns the ids of the provider's meters, by event name. It may answer from memory.
	Meters(ctx context.Context) (map[string]string, error)
	// List returns a page of the subscriptions that haven't ended. The first page is "", and so is the one after the last.
	List(ctx context.Context, page string) (found []Subscription, next string, err error)
	// Changes returns a page of the states that subscriptions have had since a time, in any order.
	Changes(ctx context.Context, since time.Time, page string) (found []Subscription, next string, err error)
	// Get returns a subscription as it is now. One that doesn't exist has no items.
	Get(ctx context.Context, id string) (Subscription, error)
}

// Schedules stands in for Provider if subscriptions can be read only by customer, and no changes at all, but their periods are
// known ahead.
type Schedules interface {
	// Meters is as in Provider.
	Meters(ctx context.Context) (map[string]string, error)
	// Periods returns an Item for each meter and each period of a customer that ends after since, up to the one after the
	// current one. The customer is named as in items, and may be unknown. It calls spend before each request.
	Periods(ctx context.Context, customer string, since, now time.Time, spend func() error) ([]Item, error)
}

// ErrDenied is returned by a Provider, wrapped, if the credentials may not read something. Test with errors.Is.
var ErrDenied = errors.New("not permitted")

// Subscription is the state of a subscription at some time.
type Subscription struct {
	ID, Customer string
	At           time.Time // of a change; zero in a state that was just read
	Items        []Item    // only the metered ones
	// Flexible is whether a change of price bills the earlier usage of the period. Nil: this state doesn't say.
	Flexible *bool
	// Partial means that Items may lack some.
	Partial bool
	// CustomerDeleted marks a change that is about no subscription, and has only Customer and At.
	CustomerDeleted bool
}

// Item is a metered price of a subscription, and the part of the current period that it bills.
type Item struct {
	ID, Price    string
	Meter        string // the provider's id
	Added        time.Time
	Begins, Ends time.Time
	AfterTrial   bool // a trial ends at Begins
	// Invoiced is set by Schedules if an invoice shows that the contract bills the meter, and no filters divide that usage
	// among the contracts. Otherwise it is only assumed to bill some of it.
	Invoiced bool
}

// Allowance limits the requests to the provider.
type Allowance interface {
	// Left returns how many requests may be made now.
	Left(ctx context.Context) (int, error)
	// Spend deducts requests.
	Spend(ctx context.Context, requests int) error
}
