package config

import (
	"github.com/weir-relay/weir/internal/billing/count/report"
)

// Means reports whether the settings say that the cause of a warning is intended: expire_after is written out as 0.
func (c *Config) Means(w report.Warning) bool {
	aboutExpiry := w.Kind == "no_expiry" || w.Kind == "stopped_readings"
	written := c.Origin("usage.meters."+w.Meter+".expire_after").Kind != ""
	return aboutExpiry && written && c.Usage.Meters[w.Meter].ExpireAfter == 0
}
