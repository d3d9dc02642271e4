// Package provider says what each billing provider promises. Code that differs by provider reads a field of its
// description, instead of testing for its name.
package provider

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
)

// Provider describes a billing provider. The zero value is a destination that doesn't bill.
type Provider struct {
	Type string // of its lanes
	Name string // for a sentence

	Remembers    time.Duration // how long it recognises an identifier
	OldestUsage  time.Duration // the greatest age of usage that it takes
	InvoiceGrace time.Duration // how long after the end of a period it usually adds usage to the invoice

	LimitsSeries bool   // it takes only so many combinations of dimensions for a customer and meter
	SerialCalls  bool   // it takes one call at a time for each customer and meter
	Aliases      bool   // a customer may have several names
	Reports      bool   // it reports events that it has refused after accepting them
	Lookups      bool   // weir can look up whether it would take an item, before sending
	ReadRights   string // what to do about credentials that may not read its sums

	IncludedEvents float64 // how many events a month its fee includes, by public reports; 0 if no number is known
	ChargesEvents  bool    // each event has a fee

	// UsefulEvery is the every of a meter below which its sums and alerts get hardly any fresher; 0 if there is none.
	UsefulEvery time.Duration
}

const day = 24 * time.Hour

// The providers.
var (
	Stripe = Provider{
		Type:         "stripe",
		Name:         "Stripe",
		Remembers:    payload.Remembered,
		OldestUsage:  payload.Past,
		InvoiceGrace: time.Hour,
		LimitsSeries: true,
		SerialCalls:  true,
		Reports:      true,
		Lookups:      true,
		ReadRights:   "let the key read billing meters and meter events",

		IncludedEvents: 100e6,
		UsefulEvery:    30 * time.Second,
	}
	Metronome = Provider{
		Type:         "metronome",
		Name:         "Metronome",
		Remembers:    34 * day,
		OldestUsage:  34 * day,
		InvoiceGrace: day,
		Aliases:      true,
		ReadRights:   "let the token read billable metrics, customers and usage",

		ChargesEvents: true,
	}
	// Default is the provider of a lane that names no type.
	Default = Stripe

	all = []Provider{Stripe, Metronome}
)

// Of returns the provider of some types of lanes. For several providers, it has all names and the shortest times.
func Of(laneTypes ...string) (found Provider) {
	for _, p := range all {
		switch {
		case !slices.Contains(laneTypes, p.Type):
		case !found.Bills():
			found = p
		default:
			found = Provider{
				Name:         found.Name + " or " + p.Name,
				Remembers:    min(found.Remembers, p.Remembers),
				OldestUsage:  min(found.OldestUsage, p.OldestUsage),
				InvoiceGrace: min(found.InvoiceGrace, p.InvoiceGrace),
			}
		}
	}
	return found
}

// Bills reports whether p is a billing provider.
func (p Provider) Bills() bool { return p.Name != "" }

// Memory returns Remembers for a sentence.
func (p Provider) Memory() string {
	if p.Remembers > day {
		return fmt.Sprintf("%d days", p.Remembers/day)
	}
	return fmt.Sprintf("%d hours", p.Remembers/time.Hour)
}

// Forgetful reports whether it takes usage for longer than it recognises an identifier, so that a
// late resend bills twice.
func (p Provider) Forgetful() bool { return p.Remembers < p.OldestUsage }

// Types returns the types of the lanes that bill.
func Types() (types []string) {
	for _, p := range all {
		types = append(types, p.Type)
	}
	return types
}
