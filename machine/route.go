package machine

import (
	"encoding/json"
)

// Stripe takes events by two routes, single calls and a stream of batches. Nothing says that one recognises the other's
// identifiers. So AN ITEM'S FIRST CLAIM STORES ITS ROUTE, AND EVERY REPEAT TAKES THAT ROUTE. Only two things free it again:
// the sums clear the item (T13), or it was meant for the stream, and is handed back or quarantined before any attempt
// (T3, T6).
//
// A lost history may have chosen a route for an item that has none here, or freed one whose first claim is unsettled here.
// The next claim leaves either without a route, and Age.LostRoute says what becomes of it.

// Route is the way by which an item goes to its provider.
type Route uint8

// The routes.
const (
	NoRoute    Route = iota // none is stored
	SingleCall              // a call of its own, whose response says what became of the item
	Streamed                // a batch, which the provider validates later
)

// RouteOf returns the route that the column streamed has.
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
	// Usual is their route, unless they overflow. With NoRoute, the claim stores none.
	Usual Route
	// MayOverflow says that relays with these settings may overflow, so a lost history may have.
	MayOverflow bool
	// Overflow, unless it is nil, lets Claim choose the route of each item. The lane must have no order.
	Overflow *Overflow
}

// Overflow has a claim give the stream to items that would wait for a single call. The claim leaves out those that would
// wait, and can't take the stream. Due then shows only those.
type Overflow struct {
	// Calls is how many single calls can begin now.
	Calls int
	// Busy has the customer and the meter of each call in flight, with a space between them.
	Busy []string
	// Meters has the meter for each name whose items may overflow: a meter's own, or "feature " and a feature's.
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
		meters, _ := json.Marshal(o.Meters) // names can't fail
		busy := append([]string{}, o.Busy...)
		parameters = append(parameters, parameter{"calls", o.Calls}, parameter{"busy", busy}, parameter{"meters", string(meters)})
	}
	return parameters
}
