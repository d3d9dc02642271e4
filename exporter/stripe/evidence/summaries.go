package evidence

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/shopspring/decimal"
	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/exporter/stripe/account"
	"github.com/weir-relay/weir/exporter/stripe/internal/api"
	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// Records reads what Stripe has recorded for one account in one mode: the sums that it bills, and error reports. They
// are safe for concurrent use.
type Records struct {
	api     *api.Client
	account *account.Account
	read    func(*machine.Item) (*payload.Event, *payload.Problem)
}

var _ reconcile.Records = (*Records)(nil)

// New returns the records of an account. read returns an item's event, as the exporter reads it.
func New(client *api.Client, of *account.Account, read func(*machine.Item) (*payload.Event, *payload.Problem)) *Records {
	return &Records{api: client, account: of, read: read}
}

// Mode returns the mode of the key.
func (r *Records) Mode() string { return string(r.account.Mode()) }

// Usage returns the usage of an item as it was sent. It returns false if the exporter, as it is configured now, would
// not send the item, and if the item cancels an event that belongs to no item.
func (r *Records) Usage(item *machine.Item) (reconcile.Usage, bool) {
	ev, p := r.read(item)
	if p != nil {
		return reconcile.Usage{}, false
	}
	if ev.Cancel != nil {
		target, ours := machine.ParseIdentifier(ev.Cancel.Identifier)
		return reconcile.Usage{Cancels: &target}, ours
	}
	value, err := decimal.NewFromString(ev.Value)
	if err != nil {
		return reconcile.Usage{}, false
	}
	return reconcile.Usage{Customer: ev.Customer, Meter: ev.Meter, Value: value, At: time.Unix(ev.Timestamp, 0).UTC()}, true
}

// MetersByEvent returns the meters by event name; if several have the same name, the active one. It shares the list
// that the lane checks its items against, so it seldom makes a request.
//
// Meters for pre-aggregated events have no formula: they count only one of several events. A meter of raw usage has the
// formula that its windows need, so that hours differ if Stripe's own is another.
func (r *Records) MetersByEvent(ctx context.Context) (map[string]reconcile.Meter, error) {
	meters, err := r.account.KnownMeters(ctx)
	if err != nil {
		return nil, denied(err)
	}
	out := make(map[string]reconcile.Meter, len(meters))
	for event, m := range account.ByEvent(meters) {
		formula := reconcile.Formula(cmp.Or(r.account.Needs(event), m.Formula))
		if m.Window != "" || !slices.Contains([]reconcile.Formula{reconcile.Sum, reconcile.Count, reconcile.Last}, formula) {
			formula = ""
		}
		out[event] = reconcile.Meter{ID: m.ID, Formula: formula}
	}
	return out, nil
}

// Ping implements reconcile.Pinger.
func (r *Records) Ping(ctx context.Context) error {
	_, err := r.account.Meters(ctx)
	return err
}

// TrySummaries returns an error if the sums can't be read: reconcile.ErrDenied, wrapped, if the key lacks the permission.
// It asks about a customer that doesn't exist. Stripe refuses that, but looks at the key's permissions first.
func (r *Records) TrySummaries(ctx context.Context) error {
	meters, err := r.account.KnownMeters(ctx)
	if err != nil || len(meters) == 0 {
		return denied(err)
	}
	to := time.Now().Truncate(time.Hour)
	_, err = r.Summaries(ctx, reconcile.SummaryRequest{Meter: reconcile.Meter{ID: meters[0].ID}, Customer: "cus_weir_doctor", From: to.Add(-time.Hour), To: to})
	if errors.Is(err, reconcile.ErrUnknown) {
		return nil
	}
	return err
}

// denied marks an error as reconcile.ErrDenied if the key is valid, but lacks a permission.
func denied(err error) error {
	if refused, ok := errors.AsType[*api.RefusedError](err); ok && refused.Status == http.StatusForbidden {
		return fmt.Errorf("%w: %w", reconcile.ErrDenied, err)
	}
	return err
}

// summaryPage is a list of billing.meter_event_summary. The SDK's own type has a float64 for aggregated_value, which
// loses digits.
type summaryPage struct {
	sdk.APIResource
	Data []struct {
		Value json.Number `json:"aggregated_value"`
		Start int64       `json:"start_time"`
		Live  bool        `json:"livemode"`
	} `json:"data"`
	HasMore bool `json:"has_more"`
}

// Summaries returns a customer's sums by hour, in Unix seconds. It reads one page, which holds all of at most 100
// hours.
func (r *Records) Summaries(ctx context.Context, of reconcile.SummaryRequest) (map[int64]decimal.Decimal, error) {
	const step = "read summaries"
	if of.Meter.ID == "" || of.To.Sub(of.From) > reconcile.MaxHours*time.Hour {
		return nil, fmt.Errorf("stripe: %s: meter %q, %v: need a meter and at most %d hours", step, of.Meter.ID, of.To.Sub(of.From), reconcile.MaxHours)
	}
	ctx, cancel := r.api.Bound(ctx)
	defer cancel()
	query := url.Values{
		"customer":              {of.Customer},
		"start_time":            {strconv.FormatInt(of.From.Unix(), 10)},
		"end_time":              {strconv.FormatInt(of.To.Unix(), 10)},
		"value_grouping_window": {"hour"},
		"limit":                 {strconv.Itoa(reconcile.MaxHours)},
	}
	params := &sdk.Params{Context: ctx}
	r.api.SetAccount(params)
	// The service's own List returns floats.
	service := r.api.V1BillingMeterEventSummaries
	path := sdk.FormatURLPath("/v1/billing/meters/%s/event_summaries", of.Meter.ID)
	var page summaryPage
	if err := service.B.CallRaw(http.MethodGet, path, service.Key, []byte(query.Encode()), params, &page); err != nil {
		err = api.ReadError(step, err)
		if refused, ok := errors.AsType[*api.RefusedError](err); ok && (refused.Status == http.StatusBadRequest || refused.Status == http.StatusNotFound) {
			return nil, fmt.Errorf("%w: %w", reconcile.ErrUnknown, err)
		}
		return nil, denied(err)
	}
	if page.HasMore {
		return nil, fmt.Errorf("stripe: %s: more than a page for %v: need one summary an hour", step, of.To.Sub(of.From))
	}
	out := make(map[int64]decimal.Decimal, len(page.Data))
	for _, s := range page.Data {
		if s.Live != (r.account.Mode() == payload.Live) {
			return nil, fmt.Errorf("stripe: %s: a summary has livemode %t, and the key is for mode %s: check the URL", step, s.Live, r.account.Mode())
		}
		if _, twice := out[s.Start]; twice || s.Start%3600 != 0 {
			return nil, fmt.Errorf("stripe: %s: a summary begins at %d, which isn't a full hour, or is there twice", step, s.Start)
		}
		value, ok := payload.ParseDecimal(s.Value.String())
		if !ok {
			return nil, fmt.Errorf("stripe: %s: aggregated_value %s isn't a sum of usage", step, payload.Clip([]byte(s.Value)))
		}
		out[s.Start] = value
	}
	return out, nil
}
