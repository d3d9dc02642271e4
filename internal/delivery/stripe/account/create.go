package account

import (
	"context"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// CreateMeter creates the meter that u needs, with the configured payload keys. Stripe refuses a second active meter
// with the same event name, so a repeated call creates nothing. If Stripe refuses, the error is a *stripe.RefusedError.
func (a *Account) CreateMeter(ctx context.Context, u Use) (Meter, error) {
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	keys := a.Keys(u.Event)
	params := &sdk.BillingMeterCreateParams{
		DisplayName:        &u.Event,
		EventName:          &u.Event,
		DefaultAggregation: &sdk.BillingMeterCreateDefaultAggregationParams{Formula: sdk.String(FormulaFor(u.Aggregate))},
		CustomerMapping:    &sdk.BillingMeterCreateCustomerMappingParams{Type: sdk.String("by_id"), EventPayloadKey: &keys.CustomerKey},
		ValueSettings:      &sdk.BillingMeterCreateValueSettingsParams{EventPayloadKey: &keys.ValueKey},
	}
	a.api.SetAccount(params)
	made, err := a.api.V1BillingMeters.Create(ctx, params)
	if err != nil {
		return Meter{}, api.ReadError("create meter "+u.Event, err)
	}
	return newMeter(made), nil
}

// DeactivateMeter makes a meter refuse further events. Stripe can't delete one.
func (a *Account) DeactivateMeter(ctx context.Context, id string) error {
	ctx, cancel := a.api.Bound(ctx)
	defer cancel()
	params := &sdk.BillingMeterDeactivateParams{}
	a.api.SetAccount(params)
	_, err := a.api.V1BillingMeters.Deactivate(ctx, id, params)
	return api.ReadError("deactivate meter "+id, err)
}
