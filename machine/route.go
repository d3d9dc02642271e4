package machine

import (
	"encoding/json"
)

// Stripe takes events by two routes: single API calls, and batches sent to its meter event stream. Stripe doesn't
// promise to recognise a duplicate that arrives by the other route. So AN ITEM'S FIRST CLAIM STORES ITS ROUTE, AND
// EVERY RETRY TAKES THE SAME ROUTE. The stored route is erased in only two cases:
//
//   - The provider's sums clear the item (T13).
//   - The item was meant for the stream, but is released or quarantined before any attempt (T3, T6).
//
// After a failover that lost commits, the stored route may be wrong. A lost commit may have chosen a route for an item
// that has none here, or erased the route of an item whose first claim is still unsettled here. The next claim leaves
// both kinds of items without a route, and Age.LostRoute says what happens to them.

// Route says by which of the provider's endpoints an item is sent.
type Route uint8

// The routes.
const (
	NoRoute    Route = iota // none is stored
	SingleCall              // a call of its own, whose response says what became of the item
	Streamed                // a batch, which the provider validates later
)

// RouteOf converts a value of the column weir.deliveries.streamed to a Route.
func RouteOf(streamed *bool) Route {
	switch {
	case streamed == nil:
		return NoRoute
	case *streamed:
		return Streamed
	}
	return SingleCall
}

// Routing says which route a claim gives to items that have none.
type Routing struct {
	// Usual is the route of items that don't overflow to the stream. With NoRoute, the claim stores no route.
	Usual Route
	// MayOverflow says that relays with these settings may send items through the stream. So they may also have done so
	// in commits that a failover has lost.
	MayOverflow bool
	// Overflow, unless it is nil, lets Claim choose the route for each item. The lane must be unordered.
	Overflow *Overflow
}

// Overflow makes a claim route items to the stream if they would otherwise have to wait for a single call. Items that
// would have to wait, but can't use the stream, aren't claimed. With Overflow set, Due shows only items that can't use
// the stream.
type Overflow struct {
	// Calls is how many single calls can begin now.
	Calls int
	// Busy has an entry "customer meter" for each call in flight.
	Busy []string
	// Meters says which items may use the stream. It maps a meter's name, or "feature " and a feature's name, to the
	// meter.
	Meters map[string]string
}

// apply selects the parts of sql/route.sql, and adds their parameters.
func (r *Routing) apply(v *variant, home Home, parameters []parameter) []parameter {
	v.routes = r.Usual != NoRoute
	v.lostRoutes = r.MayOverflow && !home.LostUntil.IsZero()
	v.overflow = r.Overflow != nil
	if v.routes {
		parameters = append(parameters, parameter{"usually_streamed", r.Usual == Streamed})
	}
	if v.lostRoutes {
		parameters = append(parameters, parameter{"lost_until", home.LostUntil})
	}
	if o := r.Overflow; o != nil {
		meters, _ := json.Marshal(o.Meters) // encoding strings can't fail
		busy := append([]string{}, o.Busy...)
		parameters = append(parameters, parameter{"calls", o.Calls}, parameter{"busy", busy}, parameter{"meters", string(meters)})
	}
	return parameters
}
