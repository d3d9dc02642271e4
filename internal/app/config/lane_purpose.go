package config

import (
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/delivery/provider"
)

// CarriesUsage reports whether these settings send usage through a lane: it sends to a billing provider, says that it
// bills, or gets the windows of a meter. Package purpose also asks the database, for commands that may lack the relays'
// settings.
func (c *Config) CarriesUsage(lane string) bool { return c.Purposes()[lane].CarriesUsage() }

// LanesAssumed reports whether no file, variable or flag has a setting of a lane, so that Lanes only has the default.
func (c *Config) LanesAssumed() bool {
	given := func(l leaf) bool { return strings.HasPrefix(l.path, "lanes.") && l.from.Kind != "" }
	return len(c.Lanes) == 1 && c.Bills(provider.Default.Type) && !slices.ContainsFunc(c.settings, given)
}
