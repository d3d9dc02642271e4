package lanes

import (
	"context"
	"log/slog"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/providers/metronome/environment"
	"github.com/weir-relay/weir/internal/providers/stripe/connection"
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

// CustomerFinder returns the FindCustomer of a lane whose exporter is e, or nil if the lane doesn't bill.
func CustomerFinder(c *config.Config, lane string, e exporter.Exporter, log *slog.Logger) (FindCustomer, error) {
	switch e := e.(type) {
	case *metronome.Exporter:
		return findAtMetronome(e), nil
	case *stripe.Exporter:
		return findAtStripe(e), nil
	case *stripe.Stream:
		single, err := Stripe(c, lane, log, func(*stripe.Config) {})
		if err != nil {
			return nil, err
		}
		return findAtStripe(single), nil
	}
	return nil, nil
}

func findAtStripe(e *stripe.Exporter) FindCustomer {
	return func(ctx context.Context, id string) (Presence, error) {
		if payload.IsAccount(id) { // Stripe may bill an Account that it doesn't return as a customer
			has, err := connection.Of(e).Account.HasCustomer(ctx, id)
			if err != nil || has {
				return Present, err
			}
			return Absent, nil
		}
		never, err := connection.Of(e).Records.NeverHad(ctx, id)
		if never {
			return Dropped, nil
		}
		return Present, err
	}
}

func findAtMetronome(e *metronome.Exporter) FindCustomer {
	return func(ctx context.Context, id string) (Presence, error) {
		has, err := environment.Of(e).Records().HasCustomer(ctx, id)
		if err != nil || has {
			return Present, err
		}
		return Absent, nil // its events count once a customer gets that alias
	}
}
