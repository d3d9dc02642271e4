package lanes

import (
	"time"

	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/usage"
)

// Rules returns what each configured meter can bill, by its name.
func Rules(c *config.Config) map[string]*usage.Rules {
	all := map[string]*usage.Rules{}
	for name, m := range c.Usage.Meters {
		rules := &usage.Rules{Aggregate: m.Aggregate, Dimensions: m.Dimensions}
		switch c.Lanes[m.Lane].Type {
		case "stripe":
			rules.Provider, rules.MaxAge = true, payload.Past
		case "metronome":
			rules.Provider, rules.MaxAge = true, 34*24*time.Hour
		}
		all[name] = rules
	}
	return all
}
