package account

import (
	"context"
	"fmt"
	"slices"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Meter is a meter as the Stripe account has it.
type Meter struct {
	ID          string // as in mtr_…
	Event       string // event_name
	Active      bool   // takes events
	Live        bool
	CustomerKey string // customer_mapping.event_payload_key
	ValueKey    string // value_settings.event_payload_key
	Formula     string // default_aggregation.formula: sum, count or last
	Window      string // event_time_window: "", hour or day
}

// Problem returns why the meter would lose usage or bill it wrongly, or nil. A nil Meter doesn't exist.
func (m *Meter) Problem(name string, keys payload.MeterConfig) *payload.Problem {
	switch {
	case m == nil:
		return payload.Problemf("meter_unknown", "the account has no meter %q: correct the name, or create it with a price", name)
	case !m.Active:
		return payload.Problemf("meter_inactive", "meter %q is deactivated: reactivate it, then requeue", name)
	case m.Window != "":
		return payload.Problemf("meter_preaggregated",
			"meter %q counts only the latest event of each %s: use a meter without event_time_window", name, m.Window)
	case m.keys() != keys:
		return payload.Problemf("meter_keys",
			"meter %q reads the payload keys %q and %q, but weir would send %q and %q: configure weir to send the meter's "+
				"keys, then requeue",
			name, m.CustomerKey, m.ValueKey, keys.CustomerKey, keys.ValueKey)
	}
	return nil
}

// keys returns the payload keys that the meter reads.
func (m *Meter) keys() payload.MeterConfig {
	return payload.MeterConfig{CustomerKey: m.CustomerKey, ValueKey: m.ValueKey}.WithDefaults()
}

// MaxMeters limits the meters that are read: far more than an account has, and an end if every page announces another.
const MaxMeters = 10_000

// Meters reads all meters of the account, active or not, in pages of 100. If Stripe refuses, the error is a
// *stripe.RefusedError.
func (a *Account) Meters(ctx context.Context) ([]Meter, error) {
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	params := &sdk.BillingMeterListParams{}
	params.Limit = sdk.Int64(100)
	a.api.SetAccount(params)
	meters, read := []Meter{}, 0
	deactivated := map[string]time.Time{}
	began := a.config.Now()
	for m, err := range a.api.V1BillingMeters.List(ctx, params) {
		if err != nil {
			return nil, api.ReadError("read meters", err)
		}
		if read++; read > MaxMeters {
			return nil, fmt.Errorf("stripe: read meters: there are more than %d: check the lane's setting stripe.url", MaxMeters)
		}
		if payload.Short(m.EventName) { // items can't name others
			meter := newMeter(m)
			meters = append(meters, meter)
			deactivated[meter.ID] = deactivatedAt(m, began)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list, a.listed = slices.Clone(meters), a.config.Now()
	a.namesakes = namesakesAmong(meters, deactivated)
	return meters, nil
}

// deactivatedAt returns when a meter was deactivated, or now if Stripe doesn't say.
func deactivatedAt(m *sdk.BillingMeter, now time.Time) time.Time {
	if m.StatusTransitions == nil || m.StatusTransitions.DeactivatedAt == 0 {
		return now
	}
	return time.Unix(m.StatusTransitions.DeactivatedAt, 0).UTC()
}

// KnownMeters is Meters, but makes no request if the meters were read about as recently as Watch reads them.
func (a *Account) KnownMeters(ctx context.Context) ([]Meter, error) {
	a.mu.Lock()
	list, age := slices.Clone(a.list), a.config.Now().Sub(a.listed)
	a.mu.Unlock()
	if list == nil || age > inspectEvery+inspectAgain {
		return a.Meters(ctx)
	}
	return list, nil
}

// ByEvent returns the meters by event name; if several have the same, the active one, or else the newest.
func ByEvent(meters []Meter) map[string]*Meter {
	byName := make(map[string]*Meter, len(meters))
	for i := range meters {
		if known := byName[meters[i].Event]; known == nil || meters[i].Active && !known.Active {
			byName[meters[i].Event] = &meters[i]
		}
	}
	return byName
}

// maxMeterText limits a meter's texts. It cuts none that weir can use.
const maxMeterText = 4 * payload.MaxText

func newMeter(m *sdk.BillingMeter) Meter {
	out := Meter{
		ID:     sanitize.Truncate(m.ID, maxMeterText),
		Event:  m.EventName,
		Active: m.Status == sdk.BillingMeterStatusActive,
		Live:   m.Livemode,
		Window: sanitize.Truncate(string(m.EventTimeWindow), maxMeterText),
	}
	if m.CustomerMapping != nil {
		out.CustomerKey = sanitize.Truncate(m.CustomerMapping.EventPayloadKey, maxMeterText)
	}
	if m.ValueSettings != nil {
		out.ValueKey = sanitize.Truncate(m.ValueSettings.EventPayloadKey, maxMeterText)
	}
	if m.DefaultAggregation != nil {
		out.Formula = sanitize.Truncate(string(m.DefaultAggregation.Formula), maxMeterText)
	}
	return out
}

// ownerOfKey reads the id of the key's own account, unless Stripe has told it already.
func (a *Account) ownerOfKey(ctx context.Context) (string, error) {
	if own := a.own.Load(); own != nil {
		return *own, nil
	}
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	owner, err := a.api.V1Accounts.Retrieve(ctx, nil)
	if err != nil {
		return "", api.ReadError("read account", err)
	}
	return owner.ID, nil
}
