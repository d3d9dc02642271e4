package lanes

import (
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/usage"
)

// Rules returns what each configured meter can bill, by its name.
func Rules(c *config.Config) map[string]*usage.Rules {
	all := map[string]*usage.Rules{}
	for name, m := range c.Usage.Meters {
		p := provider.Of(c.Lanes[m.Lane].Type)
		all[name] = &usage.Rules{Aggregate: m.Aggregate, Dimensions: m.Dimensions, Provider: p.Bills(), MaxAge: p.OldestUsage}
	}
	return all
}
