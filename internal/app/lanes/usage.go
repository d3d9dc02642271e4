package lanes

import (
	"maps"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/account"
	"github.com/weir-relay/weir/internal/app/config"
)

// Uses returns the meters of raw usage that a Stripe lane sends, in the order of their names.
func Uses(c *config.Config, lane string) (uses []account.Use) {
	if _, ok := c.Lanes[lane].Settings.(*stripe.Settings); !ok {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(c.Usage.Meters)) {
		if m := c.Usage.Meters[name]; m.Lane == lane {
			uses = append(uses, account.Use{Name: name, Aggregate: m.Aggregate, Event: c.Event(name)})
		}
	}
	return uses
}
