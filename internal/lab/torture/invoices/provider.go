package invoices

import (
	"net/http"
	"time"
)

// biller is a provider's sandbox, as weir and the application that sells subscriptions use it.
type biller interface {
	http.Handler
	// sends reports whether a request of weir has usage.
	sends(*http.Request) bool
	// changes returns what creates and changes a customer's subscription.
	changes(customer string, s *subscription) []change
	// report sends a row as the old job does.
	report(id, customer, meter string, r *row, value quantity) error
	// finalized returns the lines of all finalized invoices for past usage that aren't void.
	finalized() ([]*billed, error)
	// named returns what the model calls a customer whom weir's reports name so.
	named(customer string) string
}

// change is something that the application does at the provider.
type change struct {
	at   time.Time
	what string
	do   func() error
}

// billed is what a finalized invoice charges for a price and a period.
type billed struct {
	invoice, customer string
	meter             string    // "" for an invoice item that shows no price
	start, end        time.Time // as shown
	quantity          quantity
	replaces          string // the void invoice from which this one was regenerated, or ""
	prepaid           bool   // a commit has paid for all of it
}
