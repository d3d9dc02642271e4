package lanes

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/account"
	"github.com/weir-relay/weir/internal/app/config"
)

// Uses returns the meters of raw usage that a Stripe lane sends, in the order of their names.
func Uses(c *config.Config, lane string) (uses []account.Use) {
	s, ok := c.Lanes[lane].Settings.(*stripe.Settings)
	if !ok {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(c.Usage.Meters)) {
		if m := c.Usage.Meters[name]; m.Lane == lane {
			event := cmp.Or(s.Mapping.Features[m.Feature].Meter, m.Event, name)
			uses = append(uses, account.Use{Name: name, Aggregate: m.Aggregate, Event: event})
		}
	}
	return uses
}
