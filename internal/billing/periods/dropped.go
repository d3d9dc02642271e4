package periods

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// dropper is a Provider that may drop a price's usage when that price is replaced.
//
// If an event replaces the price of a level or peak, up to two requests find out whether an invoice item or an invoice
// bills the old one. If none does, the edge is "dropped" for that meter, and its level is repeated. If weir can't tell,
// a flexible change is taken as billed.
type dropper interface {
	// Dropped reports whether it is certain that no invoice bills the time in which a subscription had a price. It
	// calls spend before each request.
	Dropped(ctx context.Context, customer, subscription, price string, begins, ends time.Time,
		spend func() error) (bool, error)
}

// unaskedSQL leaves out the meters whose usage adds up. $2 has the provider's ids by the meters' names.
const unaskedSQL = `
SELECT customer, subscription, price, begins, ends
  FROM weir.periods
 WHERE exporter = $1 AND fate = 'unasked'
   AND meter IN (SELECT $2::text::jsonb ->> meter FROM weir.meters WHERE aggregate IN ('last', 'max', 'unique'))`

const fateSQL = `
UPDATE weir.periods
   SET fate = CASE WHEN $5 THEN 'dropped' END
 WHERE (exporter, subscription, price, begins) = ($1, $2, $3, $4)`

// findDropped asks the provider once about each span that a change of price has ended.
func (r *round) findDropped(ctx context.Context) error {
	provider, ok := r.Provider.(dropper)
	if !ok {
		return nil
	}
	type part struct {
		Customer, Subscription, Price string
		Begins, Ends                  time.Time
	}
	parts, err := fetch.Structs[part](ctx, r.DB, "read billing periods", unaskedSQL, r.Lane, r.meterIDs())
	for _, p := range parts {
		dropped, err := provider.Dropped(ctx, p.Customer, p.Subscription, p.Price, p.Begins, p.Ends,
			func() error { return r.spend(ctx) })
		if err == nil {
			_, err = r.DB.Exec(ctx, fateSQL, r.Lane, p.Subscription, p.Price, p.Begins, dropped)
		}
		if err != nil {
			return err
		}
	}
	return err
}
