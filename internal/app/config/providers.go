package config

import (
	"cmp"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/core/provider"
)

// Bills reports whether a lane sends to a billing provider.
func (c *Config) Bills(lane string) bool {
	return c.Promises(lane).Bills()
}

// Billing returns the billing provider of a lane. For any other name, such as "", it returns those of all lanes.
func (c *Config) Billing(lane string) provider.Provider {
	var types []string
	for name, l := range c.Lanes {
		if name == lane || !c.Bills(lane) {
			types = append(types, l.Type)
		}
	}
	return cmp.Or(provider.Of(types...), provider.Default)
}

// Provider returns the name of Billing, for a sentence.
func (c *Config) Provider(lane string) string { return c.Billing(lane).Name }

// Features returns the event name of each feature in a lane's mapping.
func (c *Config) Features(lane string) map[string]string {
	events := map[string]string{}
	if s := c.stripe(lane); s != nil {
		for name, feature := range s.Mapping.Features {
			events[name] = feature.Meter
		}
	}
	return events
}

// Event returns the name under which a meter of raw usage is sent.
func (c *Config) Event(meter string) string {
	m := c.Usage.Meters[meter]
	return cmp.Or(c.Features(m.Lane)[m.Feature], m.Event, meter)
}

// stripe returns the settings of a Stripe lane, or nil. Reconciling, http.webhooks and the features of usage are only for these.
func (c *Config) stripe(lane string) *stripe.Settings {
	if l, ok := c.Lanes[lane]; ok {
		s, _ := l.Settings.(*stripe.Settings)
		return s
	}
	return nil
}

// Promises returns the billing provider of a lane, which is zero if there is no such lane or it doesn't bill.
func (c *Config) Promises(lane string) provider.Provider {
	if l := c.Lanes[lane]; l != nil {
		return provider.Of(l.Type)
	}
	return provider.Provider{}
}
