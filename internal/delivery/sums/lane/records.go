package lane

import (
	"context"
	"errors"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// Meter is one of the provider's meters.
type Meter struct {
	ID      string
	Formula ledger.Formula // "" if its sums can't be compared with events
}

// SummaryRequest asks for the usage of a customer on a meter, hour by hour.
type SummaryRequest struct {
	Meter    Meter
	Customer string
	From, To time.Time // full hours, at most MaxHours apart; To is exclusive
}

// MaxHours is how many hours one request may cover: the provider's page size.
const MaxHours = 100

// ErrUnknown is returned by Records.Summaries, wrapped, if the provider refuses this one request for good: it no longer
// knows the customer, for example. Any other error ends the round. Test with errors.Is.
var ErrUnknown = errors.New("reconcile: the provider doesn't know such usage")

// ErrDenied is returned by Records, wrapped, if the credentials may not read them. Test with errors.Is.
//
// Stored errors are searched for its text, so its words must stay.
var ErrDenied = errors.New("the key may not read the provider's sums")

// Records are the provider's records of usage.
type Records interface {
	// Mode returns whose usage the records hold: live or test.
	Mode() string
	// Usage returns what the item, as it was sent, should count for. It returns false if the item isn't in these
	// records.
	Usage(item *machine.Item) (ledger.Usage, bool)
	// MetersByEvent returns the meters by event name. Every round calls it, so it should keep them for a while.
	MetersByEvent(ctx context.Context) (map[string]Meter, error)
	// Summaries returns the provider's sums by hour, in Unix seconds. An hour that is missing has no usage.
	Summaries(ctx context.Context, r SummaryRequest) (map[int64]decimal.Decimal, error)
}

// Matcher are Records whose meters select events by filters, so that MetersByEvent can't name every event.
type Matcher interface {
	// MeterFor returns the meter of any event, as of the latest MetersByEvent.
	MeterFor(event string) Meter
}

// Detailed are Records that know more about a customer's sums than Summaries returns.
type Detailed interface {
	// Details is Summaries. It sets Details.Requests even if it fails.
	Details(ctx context.Context, r SummaryRequest) (Details, error)
}

// Details is the response to a SummaryRequest.
type Details struct {
	Sums     map[int64]decimal.Decimal
	Requests int      // that it took
	Aliases  []string // the customer's other names: the sums include their usage

	namesakes []MeterSums // if several meters have had the event name, those that may have usage of the request
}

// Finder are Records that can look up single events.
type Finder interface {
	// Find makes one request for up to FindMost items, and returns a result for each. now is the database's time.
	Find(ctx context.Context, items []machine.Item, now time.Time) ([]Found, error)
}

// FindMost is how many items one search covers.
const FindMost = 100

// Found is what a search proves about an item. Without a Verdict, the sums decide; with CannotTell, a person does.
type Found struct {
	Verdict proof.Verdict
	Why     string
	// Kept describes the provider's event, if that has other content. Elsewhere reports that it differs in more than its
	// value and its time within the hour.
	Kept      string
	Elsewhere bool
	// Value is the value of such an event, if the search shows it.
	Value decimal.NullDecimal
}

// Pinger are Records that can tell an outage of the provider from requests for sums that fail.
type Pinger interface {
	// Ping makes a request that is about no customer.
	Ping(ctx context.Context) error
}

// Prober are Records that can tell credentials that only lack a permission to read from those that are refused altogether.
type Prober interface {
	// Probe returns nil if the provider would take items with the same credentials. It bills nothing.
	Probe(ctx context.Context) error
}
