package environment

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Records reads what Metronome has recorded: its sums of usage, and single events. They are safe for concurrent use.
type Records struct{ e *Environment }

var _ interface {
	lane.Records
	lane.Matcher
	lane.Detailed
	lane.Finder
} = Records{}

// Records returns the records of the lane's environment.
func (e *Environment) Records() Records { return Records{e} }

// Mode implements lane.Records.
func (r Records) Mode() string { return r.e.mode }

// Usage implements lane.Records.
func (r Records) Usage(item *machine.Item) (ledger.Usage, bool) {
	ev, p := r.e.read(item)
	if p != nil {
		return ledger.Usage{}, false
	}
	value, err := decimal.NewFromString(ev.Properties["value"])
	return ledger.Usage{Customer: ev.CustomerID, Meter: ev.EventType, Value: value, At: ev.Timestamp}, err == nil
}

// MetersByEvent implements lane.Records, for the event types that a billable metric or a meter of raw usage names.
func (r Records) MetersByEvent(ctx context.Context) (map[string]lane.Meter, error) {
	c := r.e.catalog
	if err := c.read(ctx, fresh); err != nil {
		return nil, denied(err)
	}
	meters := map[string]lane.Meter{}
	for _, u := range c.uses {
		meters[u.Event] = r.MeterFor(u.Event)
	}
	for _, m := range c.list() {
		for _, event := range m.EventTypes.In {
			if _, known := meters[event]; !known {
				meters[event] = r.MeterFor(event)
			}
		}
	}
	return meters, nil
}

// MeterFor implements lane.Matcher.
func (r Records) MeterFor(event string) lane.Meter {
	f := r.e.catalog.fit(event, "SUM", "LATEST", "COUNT")
	return f.meter()
}

// denied marks an error as lane.ErrDenied if the token lacks a permission.
func denied(err error) error {
	if api.Denied(err) {
		return fmt.Errorf("%w: %w", lane.ErrDenied, err)
	}
	return err
}

// Summaries implements lane.Records. The sums include the events that name the customer in another way.
func (r Records) Summaries(ctx context.Context, of lane.SummaryRequest) (map[int64]decimal.Decimal, error) {
	details, err := r.Details(ctx, of)
	return details.Sums, err
}

// Details implements lane.Detailed. It looks the customer up each time, since an alias can move.
func (r Records) Details(ctx context.Context, of lane.SummaryRequest) (d lane.Details, err error) {
	if of.Meter.ID == "" {
		return d, fmt.Errorf("%w: no billable metric of Metronome adds up these events", lane.ErrUnknown)
	}
	ctx = api.Metered(ctx, func() error { d.Requests++; return nil })
	customer, err := r.e.api.Customer(ctx, of.Customer)
	switch {
	case err != nil:
		return d, denied(err)
	case customer == nil:
		return d, fmt.Errorf("%w: Metronome has no customer with this id or ingest alias", lane.ErrUnknown)
	case customer.ArchivedAt != nil && customer.ArchivedAt.Before(of.To):
		return d, fmt.Errorf("%w: Metronome's customer was archived at %s", lane.ErrUnknown, units.Time(*customer.ArchivedAt))
	}
	d.Aliases = slices.DeleteFunc(append(customer.Aliases, customer.ID), func(name string) bool { return name == of.Customer })
	d.Sums, err = r.hours(ctx, customer.ID, strings.Split(of.Meter.ID, ","), of.From, of.To)
	if api.Unknown(err) {
		err = fmt.Errorf("%w: %w", lane.ErrUnknown, err)
	}
	return d, denied(err)
}

// HasCustomer reports whether a customer has this id or ingest alias, even an archived one. It returns
// lane.ErrDenied, wrapped, if the token may not read customers.
func (r Records) HasCustomer(ctx context.Context, name string) (bool, error) {
	customer, err := r.e.api.Customer(ctx, name)
	return customer != nil, denied(err)
}

const sumsPath = "/v1/usage"

// hours adds up a customer's sums on some metrics, by hour. Metronome takes only bounds at midnight UTC.
func (r Records) hours(ctx context.Context, customer string, metrics []string, from, to time.Time) (map[int64]decimal.Decimal, error) {
	const day = 24 * time.Hour
	var named []map[string]string
	for _, id := range metrics {
		named = append(named, map[string]string{"id": id})
	}
	rows, err := api.List[struct {
		Customer string     `json:"customer_id"`
		Metric   string     `json:"billable_metric_id"`
		From     time.Time  `json:"start_timestamp"`
		To       time.Time  `json:"end_timestamp"`
		Value    api.Number `json:"value"`
	}](ctx, r.e.api, api.Request{Path: sumsPath, Body: map[string]any{
		"window_size": "HOUR", "customer_ids": []string{customer}, "billable_metrics": named,
		"starting_on": from.UTC().Truncate(day), "ending_before": to.UTC().Add(day - 1).Truncate(day),
	}})
	if err != nil {
		return nil, err
	}
	sums, seen := map[int64]decimal.Decimal{}, map[string]bool{}
	for _, row := range rows {
		hour := row.From.Unix()
		place := fmt.Sprint(row.Metric, " ", hour)
		if row.Customer != customer || !slices.Contains(metrics, row.Metric) || hour%3600 != 0 || row.To.Sub(row.From) > time.Hour || seen[place] {
			return nil, api.Unexpected(sumsPath, "the sum from %s wasn't asked for, or is there twice", units.Time(row.From))
		}
		if seen[place] = true; !row.From.Before(from) && row.From.Before(to) && !row.Value.IsZero() {
			sums[hour] = sums[hour].Add(row.Value.Decimal)
		}
	}
	return sums, nil
}

// TrySummaries returns an error if the sums can't be read: lane.ErrDenied, wrapped, if the token lacks a permission.
// It asks about a customer that doesn't exist.
func (r Records) TrySummaries(ctx context.Context) error {
	const nobody = "00000000-0000-4000-8000-000000000000"
	err := r.e.catalog.read(ctx, fresh)
	if err == nil {
		_, err = r.e.api.Customer(ctx, "weir_doctor")
	}
	if metrics := r.e.catalog.list(); err == nil && len(metrics) > 0 {
		_, err = r.hours(ctx, nobody, []string{metrics[0].ID}, time.Now().Add(-time.Hour), time.Now())
		if api.Unknown(err) {
			return nil
		}
	}
	return denied(err)
}
