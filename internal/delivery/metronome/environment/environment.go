// Package environment is how weir's program gets at a lane's environment of Metronome. The lane's exporter only delivers,
// but it shares its connections and the list of billable metrics with the jobs that read from Metronome.
//
// Records give package reconcile Metronome's hourly sums, and its search for events. Metronome has no meter for an event
// type: any number of billable metrics may match. fit sorts them, and chooses those whose sums should equal weir's.
//
// # Sums and searches
//
// Relays refuse to start if all billable metrics of a meter have the wrong aggregation or key. If only one with SQL
// matches, they send the items and confirm none. Metronome's list doesn't say which metric a product bills, so only an
// invoice proves that.
//
//   - weir compares with a metric that takes the SUM or LATEST of value, or for your own items the COUNT. If all such
//     metrics filter, it adds up their sums, unless their filters overlap.
//   - An hour is unclear if its customer is unknown or archived, or no metric matches.
//   - Usage under a customer's id and under each of its aliases adds up to one sum. If such an hour differs, weir shows
//     both totals at each name: settle it once.
//   - A comparison of 100 hours takes a request for the customer, and one for each page of sums. Metronome publishes no
//     limit for them.
//
// weir recover searches for the events of uncertain items. The search reaches back 34 days and has a low rate limit;
// the sums decide what it leaves open.
//
// After a failover, weir also searches for the events of items in doubt, and confirms none that Metronome has with
// other dimensions, or for another hour, customer or event type. If the token may not search, the sums decide alone.
package environment

import "github.com/weir-relay/weir/internal/delivery/metronome/api"

// Environment is one of Metronome's, as a lane sees it. It is safe for concurrent use.
type Environment struct {
	api     *api.Client
	mode    string
	catalog *catalog
}

// New returns the environment of a lane that sends items of a mode, and these meters of raw usage.
func New(client *api.Client, mode string, uses []Use) *Environment {
	metrics := &catalog{api: client, uses: uses, reading: make(chan struct{}, 1)}
	return &Environment{api: client, mode: mode, catalog: metrics}
}

// Client returns the lane's connections.
func (e *Environment) Client() *api.Client { return e.api }

// Uses returns the lane's meters of raw usage. The result must not be changed.
func (e *Environment) Uses() []Use { return e.catalog.uses }

// Holder is an exporter that embeds Held: a *metronome.Exporter.
type Holder interface{ held() *Environment }

// Of returns an exporter's environment.
func Of(e Holder) *Environment { return e.held() }

// Held exports nothing, so a public type that embeds it shows its users no internal type.
type Held struct{ environment *Environment }

// Hold returns what an exporter embeds.
func Hold(e *Environment) Held { return Held{e} }

func (h Held) held() *Environment { return h.environment }
