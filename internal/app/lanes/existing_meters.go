package lanes

import (
	"context"
	"log/slog"
	"slices"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/core/provider"
)

// ExistingMeters returns the event names of the active meters in a lane's account. It knows only those of Stripe.
func ExistingMeters(ctx context.Context, c *config.Config, lane string, log *slog.Logger) (events []string, _ error) {
	if c.Promises(lane) != provider.Stripe {
		return nil, nil
	}
	e, err := Stripe(c, lane, log, nil)
	if err != nil {
		return nil, err
	}
	meters, err := e.Account().Meters(ctx)
	for _, m := range meters {
		if m.Active {
			events = append(events, m.Event)
		}
	}
	slices.Sort(events)
	return events, err
}
