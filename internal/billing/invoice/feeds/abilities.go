package feeds

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
)

// A Feed may have any of these further methods. Whoever needs one asks for its interface, and does without otherwise.

// UpdateFeed is a Feed that lists the updates of subscriptions and finalized invoices.
type UpdateFeed interface {
	// Updates returns a page of the updates since a time, newest first, and the next page, or "".
	Updates(ctx context.Context, since time.Time, page string, b *Budget) ([]settle.Update, string, error)
	// Pending reports whether an invoice item that may bill a term's usage still waits for an invoice.
	Pending(ctx context.Context, customer string, t settle.Term, b *Budget) (settle.ItemState, error)
}

// Usage that somebody else has sent shows on an invoice only when it is too late to take a carry back. So a round also
// asks for the provider's running total. surplus.go in package settle says what follows from it.

// TotalReader is a Feed that tells what it has counted before that is invoiced.
type TotalReader interface {
	// Total returns a customer's usage of a meter between two full minutes.
	Total(ctx context.Context, customer, meterID string, in Span, b *Budget) (decimal.Decimal, error)
}

// RefusedError is an ErrPermission that names its request for a Repeater.
type RefusedError interface {
	error
	Request() string
}

// Repeater is a Feed that can repeat a refused request.
type Repeater interface {
	StillRefuses(ctx context.Context, request string) bool
}
