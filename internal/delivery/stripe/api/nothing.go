package api

import (
	"context"

	sdk "github.com/stripe/stripe-go/v82"
)

// noMeter is the event name of a request that must fail.
const noMeter = "weir_doctor_no_such_meter"

// SendNothing sends an event for a meter that doesn't exist, and returns the SDK's error. Stripe refuses the event, but
// looks at the key's permissions first.
func (c *Client) SendNothing(ctx context.Context) error {
	params := &sdk.BillingMeterEventCreateParams{
		EventName: sdk.String(noMeter),
		Payload:   map[string]string{"stripe_customer_id": "cus_weir_doctor", "value": "0"},
	}
	c.SetAccount(params)
	_, err := c.V1BillingMeterEvents.Create(ctx, params)
	return err
}
