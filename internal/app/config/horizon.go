package config

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/core/provider"
)

// resolveHorizons gives lanes of messages their default horizon. It ends before any consumer of the inbox forgets.
func (c *Config) resolveHorizons() {
	horizon := provider.MessageHorizon
	for _, consumer := range c.Inbox.Consumers {
		horizon = min(horizon, (consumer.Keep - c.Policy.Lease - time.Second).Truncate(time.Hour))
	}
	for name, lane := range c.Lanes {
		if c.hasMessageHorizon(name) {
			lane.Horizon = max(horizon, c.Policy.Horizon)
		}
	}
}

// hasMessageHorizon reports whether a lane sends messages that may repeat, and nobody has set its horizon. A meter's
// usage is no message: whatever receives it probably bills it.
func (c *Config) hasMessageHorizon(lane string) bool {
	if c.Origin("policy.horizon").Kind != "" || c.Origin("lanes."+lane+".horizon").Kind != "" {
		return false
	}
	for _, meter := range c.Usage.Meters {
		if meter.Lane == lane {
			return false
		}
	}
	settings, ok := c.Lanes[lane].Settings.(exporter.Repeating)
	return ok && settings.MayRepeat()
}
