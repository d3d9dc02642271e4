package lanes

import (
	"context"
	"log/slog"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// Records are a billing provider's records of usage.
type Records interface {
	reconcile.Records
	// TrySummaries returns an error if the sums can't be read: reconcile.ErrDenied, wrapped, for a missing permission.
	TrySummaries(ctx context.Context) error
	// InvoiceFeed returns a new reader of invoices.
	InvoiceFeed() feeds.Feed
}

// Billing is a lane's connection to its billing provider.
type Billing struct {
	Exporter exporter.Exporter
	Records  Records
	// On returns the Exporter for the items of one database, which has these holds.
	On func(machine.DB, *periods.Holds) exporter.Exporter
	// Lookup returns one for the items of a database. It is nil unless the provider has Lookups.
	Lookup       func(machine.DB) Lookup
	FindCustomer FindCustomer
	// Misfits returns why the provider would bill the lane's meters of raw usage wrongly.
	Misfits func(context.Context) ([]string, error)

	// Inspect checks the account. It is nil if there is nothing to check.
	Inspect func(context.Context) ([]problem.Case, error)
	// Uninspected says what the lane does while Inspect fails.
	Uninspected string
	// Watch reports inspections until ctx ends. It is nil unless the exporter sets their pace itself.
	Watch func(ctx context.Context, report func([]problem.Case, error))

	// Poll makes a reconciler ask for reports of refused events, and Webhook receives them. Either may be nil.
	Poll    func(*reconcile.Config, *connect.Pool)
	Webhook *reports.Lane
}

// Lookup finds out whether a provider would take an item, without sending it. Meter and Customer return what speaks
// against that, or why it is unknown, or neither.
type Lookup interface {
	Event(*machine.Record) (*payload.Event, *payload.Problem)
	Meter(context.Context, *machine.Record, *payload.Event) (_ *payload.Problem, unknown string)
	Customer(ctx context.Context, id string) (_ *payload.Problem, unknown string)
	Limits() exporter.Limits
}

// Running is what a running relay adds to the settings of a lane.
type Running struct {
	Sparing int // routine inspections are so many times rarer
	// Mismatches returns the function that counts a lane's responses from the wrong mode. It may be nil.
	Mismatches func(lane string) func()
}

// Reconciling returns the settings of a lane's reconciler. One that compares sums also needs Databases.
func Reconciling(c *config.Config, db reconcile.DB, lane string, records reconcile.Records, log *slog.Logger) reconcile.Config {
	r := c.Reconcile.Config
	r.DB, r.Exporter, r.Records, r.Owner, r.Logger = db, lane, records, c.Relay.Owner, log
	r.Label, r.Local, r.PeriodEnds, r.Correct = c.Label(), store.Kind, periodEnds(db), count.Correct
	return r
}
