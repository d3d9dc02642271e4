package lanes

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
)

// Meters are the active meters in a lane's account, by their event names.
type Meters map[string]*existing

type existing struct {
	account.Meter
	lane string
	sent payload.MeterConfig // the keys that the lane's events have
}

// ExistingMeters returns the meters of a lane. It knows only those of Stripe.
func ExistingMeters(ctx context.Context, c *config.Config, lane string, log *slog.Logger) (Meters, error) {
	if c.Promises(lane) != provider.Stripe {
		return nil, nil
	}
	e, err := Stripe(c, lane, log, nil)
	if err != nil {
		return nil, err
	}
	meters, err := connection.Of(e).Account.Meters(ctx)
	active := Meters{}
	for _, m := range meters {
		if m.Active {
			active[m.Event] = &existing{Meter: m, lane: lane, sent: connection.Of(e).Account.Keys(m.Event)}
		}
	}
	return active, err
}

// Refuses returns an error if a meter of that name exists, and would bill the windows of an aggregate wrongly.
func (all Meters) Refuses(name, aggregate string) error {
	if m := all[name]; m != nil {
		if why, fix := m.Unfit(account.Use{Name: name, Aggregate: aggregate, Event: name}); why != "" {
			return fmt.Errorf("%s: %s", why, fix)
		}
		if m.Problem(name, m.sent) != nil {
			return fmt.Errorf("the meter %s at Stripe expects the customer or the value under other payload keys than weir sends. "+
				"Add this to weir.yaml, and run the command again: "+
				"lanes: {%s: {stripe: {meters: {%[1]s: {customer_key: %[3]q, value_key: %q}}}}}", name, m.lane, m.CustomerKey, m.ValueKey)
		}
	}
	return nil
}
