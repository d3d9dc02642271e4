package feeds

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/billing/settle"
)

// Provider reads a provider's invoices and prices. It calls Budget.Spend before each request.
type Provider interface {
	// Lines returns the metered lines of the finalized invoices that the query selects. With an error, it also returns
	// the lines that it has read.
	Lines(ctx context.Context, q Query, b *Budget) ([]Line, error)
	// Terms returns why a line may differ on purpose. It is called only for lines that seem to be wrong.
	Terms(ctx context.Context, l *Line, b *Budget) (Terms, error)
	// OwnLine returns the line that has billed a term, or would have.
	OwnLine(ctx context.Context, l *Line, t settle.Term, b *Budget) (settle.Line, error)
	// OpenLine returns the line that bills usage at t.End. If it can't tell the quantity, it sets t.Price.
	OpenLine(ctx context.Context, customer string, t *settle.Term, b *Budget) (settle.Line, error)
}

// Lag is how long a provider may take to process an event, plus a margin for the clocks.
const Lag = 2 * time.Minute

// Query selects invoices.
type Query struct {
	Since       time.Time // created then or later; ignored with Invoice
	Customer    string    // "" for any
	Invoice     string    // its id; "" for any
	Meter       string    // only lines of the meter with this event name; "" for any
	MaxRequests int
}

// Budget counts requests to a provider.
type Budget struct{ Max, Used int }

// ErrBudget is returned by Budget.Spend if no request is left. Test with errors.Is.
var ErrBudget = errors.New("the maximum number of requests is reached")

// ErrPermission is returned by a Provider, wrapped, if the credentials may not read something. Test with errors.Is.
// Stored errors are searched for its text, so its words must stay.
var ErrPermission = errors.New("the key needs the permission")

// ErrChanged means that a line is no longer as it was read, at the provider or in the database. Test with errors.Is.
var ErrChanged = errors.New("the line has changed in the meantime, so nothing was done: run the preview again")

// Spend takes one request.
func (b *Budget) Spend() error {
	if b.Used >= b.Max {
		return ErrBudget
	}
	b.Used++
	return nil
}

// Feed is a Provider that can be followed.
type Feed interface {
	Provider
	// Follow reads the invoices that were finalized since p. Whenever it has moved p on, it calls take with the metered
	// lines that it has passed. An error of take ends it.
	Follow(ctx context.Context, p *Position, now time.Time, b *Budget, take func([]Line) error) error
	// Subscriptions returns the subscriptions of a customer, or of all if it is "", including those that have ended.
	Subscriptions(ctx context.Context, customer string, b *Budget) ([]Subscription, error)
}
