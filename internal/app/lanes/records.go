package lanes

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/invoice"
	"github.com/weir-relay/weir/reconcile"
	"github.com/weir-relay/weir/usage/count"
)

// Records are a billing provider's records of usage.
type Records interface {
	reconcile.Records
	// TrySummaries returns an error if the sums can't be read: reconcile.ErrDenied, wrapped, for a missing permission.
	TrySummaries(ctx context.Context) error
	// InvoiceFeed returns a new reader of invoices.
	InvoiceFeed() invoice.Feed
}

// RecordsOf returns the records of the provider to which a lane bills.
func RecordsOf(c *config.Config, lane string, log *slog.Logger) (Records, error) {
	if c.Lanes[lane].Type == "metronome" {
		e, err := Metronome(c, lane, log)
		if err != nil {
			return nil, err
		}
		return e.Records(), nil
	}
	e, err := Stripe(c, lane, log, nil)
	if err != nil {
		return nil, err
	}
	return e.Records(), nil
}

// Reconciling returns the settings of a lane's reconciler. One that compares sums also needs Databases.
func Reconciling(c *config.Config, db reconcile.DB, lane string, records reconcile.Records, log *slog.Logger) reconcile.Config {
	r := c.Reconcile.Config
	r.DB, r.Exporter, r.Records, r.Owner, r.Logger = db, lane, records, c.Relay.Owner, log
	r.Label, r.Local, r.PeriodEnds, r.Correct = c.Label(), count.Kind, periodEnds(db), count.Correct
	return r
}

// Metronome returns the exporter of a lane of type metronome, which knows the meters of raw usage that the lane sends.
func Metronome(c *config.Config, lane string, log *slog.Logger) (*metronome.Exporter, error) {
	s, ok := c.Lanes[lane].Settings.(*metronome.Settings)
	if !ok {
		return nil, &SettingsError{lane, fmt.Errorf("its type is %s, not metronome", c.Lanes[lane].Type)}
	}
	var uses []metronome.Use
	for _, name := range slices.Sorted(maps.Keys(c.Usage.Meters)) {
		if m := c.Usage.Meters[name]; m.Lane == lane {
			uses = append(uses, metronome.Use{Name: name, Aggregate: m.Aggregate, Event: c.Event(name), Dimensions: m.Dimensions})
		}
	}
	return open(c, lane, log, func(exporter.Lane) (*metronome.Exporter, error) { return metronome.NewFor(*s, uses) })
}
