package lanes

import (
	"context"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
)

// Presence says whether a billing provider has a customer.
type Presence int

// The answers of a FindCustomer.
const (
	Present Presence = iota // it has the customer, or has had it
	Absent                  // it hasn't, but may still bill the usage
	Dropped                 // it hasn't, and drops the usage for good
)

// FindCustomer looks a customer up at a billing provider.
type FindCustomer func(ctx context.Context, id string) (Presence, error)

func findAtStripe(e *stripe.Exporter) FindCustomer {
	return func(ctx context.Context, id string) (Presence, error) {
		if payload.IsAccount(id) { // Stripe may bill an Account that it doesn't return as a customer
			return presenceOf(connection.Of(e).Account.HasCustomer(ctx, id))
		}
		never, err := connection.Of(e).Records.NeverHad(ctx, id)
		if never {
			return Dropped, nil
		}
		return Present, err
	}
}

// presenceOf is for a provider that may still bill the usage of a customer whom it lacks.
func presenceOf(has bool, err error) (Presence, error) {
	if err != nil || has {
		return Present, err
	}
	return Absent, nil
}
