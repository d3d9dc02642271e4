package year

import (
	"net/http"
	"time"
)

// provider is a sandbox, as weir and the seller use it.
type provider interface {
	http.Handler
	// settings returns those of weir's lane.
	settings(url string) string
	// steps returns what creates and changes a subscription.
	steps(*subscription) []step
	// finalized returns the metered lines of all finalized invoices.
	finalized() ([]billed, error)
	// id returns the provider's own name for a customer.
	id(customer string) string
}

// step is something that happens at a time.
type step struct {
	at   time.Time
	what string
	do   func() error
}

// billed is a finalized line.
type billed struct {
	customer, meter string
	end             time.Time // rounded down to the minute
	quantity, cents int64
	addOn           bool
}
