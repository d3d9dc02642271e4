package frommetronome

import (
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

// Records are all that billing reads from one environment. They are safe for concurrent use.
type Records struct {
	environment.Records
	env *environment.Environment
}

// Of returns the records of an exporter's environment.
func Of(e environment.Holder) Records {
	env := environment.Of(e)
	return Records{Records: env.Records(), env: env}
}

// InvoiceFeed returns a reader of invoices. Take a new one for each comparison. It isn't safe for concurrent use.
func (r Records) InvoiceFeed() feeds.Feed {
	return Invoices(r.env.Client(), r.Measures, provider.Metronome.Remembers)
}

// Schedules returns a reader of the billing periods of the lane's meters of raw usage.
func (r Records) Schedules() periods.Schedules {
	var events []string
	for _, u := range r.env.Uses() {
		events = append(events, u.Event)
	}
	return Schedules(r.env.Client(), r.Measures, events)
}
