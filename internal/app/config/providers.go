package config

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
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
func (c *Config) Features(lane string) map[string]string { return c.Account(lane).features }

// Event returns the name under which a meter of raw usage is sent.
func (c *Config) Event(meter string) string {
	m := c.Usage.Meters[meter]
	return cmp.Or(c.Features(m.Lane)[m.Feature], m.Event, meter)
}

// Account is what a lane's settings say about its account at a provider.
type Account struct {
	ID             string   // that its items name, or ""
	MappingVersion string   // of its new items
	Strict         bool     // an error of the account prevents the start
	Meters         []string // the event names of those that have settings in the lane

	features               map[string]string
	pollsReports, webhooks bool
	streams, overflows     bool // stream is true, or auto
}

// Account returns the account of a lane. A type without such settings has the defaults.
func (c *Config) Account(lane string) Account {
	a := Account{MappingVersion: "1", features: map[string]string{}}
	if s, ok := cmp.Or(c.Lanes[lane], &Lane{}).Settings.(*stripe.Settings); ok {
		a.ID = s.Account
		a.MappingVersion = cmp.Or(s.Mapping.Version, "1")
		a.Strict = s.Strict
		a.Meters = slices.Sorted(maps.Keys(s.Meters))
		a.pollsReports = s.PollErrorReports
		a.streams = s.Streams()
		a.overflows = s.Overflows()
		a.webhooks = s.WebhookSecret.IsSet()
		for name, feature := range s.Mapping.Features {
			a.features[name] = feature.Meter
		}
	}
	return a
}

// useTestMode changes the mode of a lane that has a setting for it. That of any other follows from its key.
func (l *Lane) useTestMode() {
	if s, ok := l.Settings.(*metronome.Settings); ok {
		s.Mode = "test"
	}
}

// UsualRoute returns the route of a lane's items that don't overflow, and whether the lane has several routes.
func (c *Config) UsualRoute(lane string) (usual machine.Route, several bool) {
	_, several = c.Lanes[lane].Settings.(*stripe.Settings)
	if c.Account(lane).streams {
		return machine.Streamed, several
	}
	return machine.SingleCall, several
}

// anyLane reports whether a lane meets a condition.
func (c *Config) anyLane(meets func(lane string) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(c.Lanes)), meets)
}

// takesReports reports whether Stripe's error reports reach a lane by its webhook.
func (c *Config) takesReports(lane string) bool {
	return c.Account(lane).webhooks && c.HTTP.Webhooks != ""
}

// PollsWhileStreaming reports whether relays ask for a lane's error reports while its items take Stripe's stream, although no
// setting says so.
func (c *Config) PollsWhileStreaming(lane string) bool {
	a := c.Account(lane)
	unset := c.Origin("lanes."+lane+".stripe.poll_error_reports").Kind == ""
	return unset && (a.streams || a.overflows) && !c.takesReports(lane) && c.Confirms(lane)
}

// Polling says when relays ask for a lane's error reports although poll_error_reports shows false, or returns "".
func (c *Config) Polling(lane string) string {
	switch {
	case !c.PollsWhileStreaming(lane):
		return ""
	case c.Account(lane).streams:
		return "at all times, since the setting stream is true"
	}
	return "while it sends through Stripe's meter event stream"
}

// readsReports reports whether anything would learn that Stripe has dropped an event of a lane's stream.
func (c *Config) readsReports(lane string) bool {
	return c.takesReports(lane) || c.Account(lane).pollsReports || c.PollsWhileStreaming(lane)
}

// Overflows reports whether a lane's items take Stripe's stream if they would wait otherwise. With several databases
// they don't: a producer may repeat an item in another one, which wouldn't know its route.
func (c *Config) Overflows(lane string) bool {
	return c.Account(lane).overflows && !c.Several() && c.Confirms(lane) && c.readsReports(lane)
}

// Promises returns the billing provider of a lane, which is zero if there is no such lane or it doesn't bill.
func (c *Config) Promises(lane string) provider.Provider {
	if l := c.Lanes[lane]; l != nil {
		return provider.Of(l.Type)
	}
	return provider.Provider{}
}

// Purposes returns what the settings alone say that each lane is for.
func (c *Config) Purposes() purpose.Lanes {
	all := purpose.Lanes{}
	for name, l := range c.Lanes {
		all[name] = purpose.Lane{Types: []string{l.Type}, Declared: l.Bills}
	}
	for _, meter := range c.Usage.Meters {
		l := all[meter.Lane]
		l.Metered = true
		all[meter.Lane] = l
	}
	return all
}
