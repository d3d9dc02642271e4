package reconcile

import "github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"

// What an exporter implements, so that its provider's records can be compared. Package lane explains each.
type (
	Records        = lane.Records
	Meter          = lane.Meter
	SummaryRequest = lane.SummaryRequest

	// Records may have these abilities too.
	Matcher  = lane.Matcher
	Detailed = lane.Detailed
	Details  = lane.Details
	Finder   = lane.Finder
	Found    = lane.Found
	Pinger   = lane.Pinger
	Prober   = lane.Prober
)

// MaxHours is how many hours one request may cover: the provider's page size.
const MaxHours = lane.MaxHours

// FindMost is how many items one search covers.
const FindMost = lane.FindMost

// ErrUnknown is returned by Records.Summaries, wrapped, if the provider refuses this one request for good: it no longer
// knows the customer, for example. Any other error ends the round. Test with errors.Is.
var ErrUnknown = lane.ErrUnknown

// ErrDenied is returned by Records, wrapped, if the credentials may not read them. Test with errors.Is.
var ErrDenied = lane.ErrDenied
