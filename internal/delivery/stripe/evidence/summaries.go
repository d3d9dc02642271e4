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

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Records reads what Stripe has recorded for one account in one mode: the sums that it bills, and error reports. They
// are safe for concurrent use.
type Records struct {
	api     *api.Client
	account *account.Account
	read    func(*machine.Item) (*payload.Event, *payload.Problem)

	deletions deletions
}

var _ lane.Records = (*Records)(nil)

// New returns the records of an account. read returns an item's event, as the exporter reads it.
func New(client *api.Client, of *account.Account, read func(*machine.Item) (*payload.Event, *payload.Problem)) *Records {
	return &Records{api: client, account: of, read: read}
}

// Mode returns the mode of the key.
func (r *Records) Mode() string { return string(r.account.Mode()) }

// Usage returns the usage of an item as it was sent. It returns false if the exporter, as it is configured now, would
// not send the item, and if the item cancels an event that belongs to no item.
func (r *Records) Usage(item *machine.Item) (ledger.Usage, bool) {
	ev, p := r.read(item)
	if p != nil {
		return ledger.Usage{}, false
	}
	if ev.Cancel != nil {
		target, ours := machine.ParseIdentifier(ev.Cancel.Identifier)
		return ledger.Usage{Cancels: &target}, ours
	}
	value, err := decimal.NewFromString(ev.Value)
	if err != nil {
		return ledger.Usage{}, false
	}
	return ledger.Usage{Customer: ev.Customer, Meter: ev.Meter, Value: value, At: time.Unix(ev.Timestamp, 0).UTC()}, true
}

// MetersByEvent returns the meters by event name; if several have the same name, the active one. It shares the list
// that the lane checks its items against, so it seldom makes a request.
//
// Meters for pre-aggregated events have no formula: they count only one of several events. A meter of raw usage has the
// formula that its windows need, so that hours differ if Stripe's own is another.
func (r *Records) MetersByEvent(ctx context.Context) (map[string]lane.Meter, error) {
	meters, err := r.account.KnownMeters(ctx)
	if err != nil {
		return nil, denied(err)
	}
	out := make(map[string]lane.Meter, len(meters))
	for event, m := range account.ByEvent(meters) {
		formula := ledger.Formula(cmp.Or(r.account.Needs(event), m.Formula))
		if m.Window != "" || !slices.Contains([]ledger.Formula{ledger.Sum, ledger.Count, ledger.Last}, formula) {
			formula = ""
		}
		out[event] = lane.Meter{ID: m.ID, Formula: formula}
	}
	return out, nil
}

// Namesakes returns the meters that share an event name, as provider.NamesakesOf describes.
func (r *Records) Namesakes(ctx context.Context, maxAge time.Duration) (provider.Namesakes, bool, error) {
	all, listed, err := r.account.Namesakes(ctx, maxAge)
	return all, listed, denied(err)
}

// Ping implements lane.Pinger.
func (r *Records) Ping(ctx context.Context) error {
	_, err := r.account.Meters(ctx)
	return err
}

// TrySummaries returns an error if the sums can't be read: lane.ErrDenied, wrapped, if the key lacks the permission.
// It asks about a customer that doesn't exist. Stripe refuses that, but looks at the key's permissions first.
func (r *Records) TrySummaries(ctx context.Context) error {
	meters, err := r.account.KnownMeters(ctx)
	if err != nil || len(meters) == 0 {
		return denied(err)
	}
	to := time.Now().Truncate(time.Hour)
	_, err = r.Summaries(ctx, lane.SummaryRequest{Meter: lane.Meter{ID: meters[0].ID}, Customer: "cus_weir_doctor", From: to.Add(-time.Hour), To: to})
	if errors.Is(err, lane.ErrUnknown) {
		return nil
	}
	return err
}

// denied marks an error as lane.ErrDenied if the key is valid, but lacks a permission.
func denied(err error) error {
	if api.Refused(err, http.StatusForbidden) {
		return fmt.Errorf("%w: %w", lane.ErrDenied, err)
	}
	return err
}

// SummaryPage is a list of billing.meter_event_summary. The SDK's own type has a float64 for aggregated_value, which
// loses digits.
type SummaryPage struct {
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
func (r *Records) Summaries(ctx context.Context, of lane.SummaryRequest) (map[int64]decimal.Decimal, error) {
	const step = "read summaries"
	if of.Meter.ID == "" || of.To.Sub(of.From) > lane.MaxHours*time.Hour {
		return nil, fmt.Errorf("stripe: %s: meter %q, %s: need a meter and at most %d hours",
			step, of.Meter.ID, units.Duration(of.To.Sub(of.From)), lane.MaxHours)
	}
	query := url.Values{
		"customer":              {of.Customer},
		"start_time":            {QueryTime(of.From)},
		"end_time":              {QueryTime(of.To)},
		"value_grouping_window": {"hour"},
		"limit":                 {strconv.Itoa(lane.MaxHours)},
	}
	path := sdk.FormatURLPath("/v1/billing/meters/%s/event_summaries", of.Meter.ID)
	var page SummaryPage
	if err := r.Fetch(ctx, step, path, query, &page); err != nil {
		if api.Unknown(err) {
			return nil, fmt.Errorf("%w: %w", lane.ErrUnknown, err)
		}
		return nil, denied(err)
	}
	if page.HasMore {
		return nil, fmt.Errorf("stripe: %s: Stripe's answer for %s has more than the one sum an hour that weir asked for, "+
			"so weir can't compare it with what was sent. If this happens again, check that the lane talks to Stripe itself, "+
			"not to a proxy or a mock",
			step, units.Duration(of.To.Sub(of.From)))
	}
	out := make(map[int64]decimal.Decimal, len(page.Data))
	for _, s := range page.Data {
		if err := r.CheckMode(step+": a summary", s.Live); err != nil {
			return nil, err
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
