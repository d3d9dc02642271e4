package lanes

import (
	"slices"

	"github.com/weir-relay/weir/exporter/stripe/account"
	"github.com/weir-relay/weir/internal/app/config"
)

// CarriedForward returns the Stripe meters of a lane whose late usage needs no person: those for which all meters of raw
// usage have carry_forward.
func CarriedForward(c *config.Config, lane string) (events []string) {
	uses := Uses(c, lane)
	for _, use := range uses {
		if !slices.ContainsFunc(uses, func(u account.Use) bool { return u.Event == use.Event && !c.Usage.Meters[u.Name].CarryForward }) {
			events = append(events, use.Event)
		}
	}
	return events
}
