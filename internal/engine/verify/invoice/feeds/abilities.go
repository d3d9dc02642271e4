package feeds

import (
	"context"
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/settle"
)

// A Feed may have any of these further methods. Whoever needs one asks for its interface, and does without otherwise.

// Follower is a Feed that passes its news on as it reads them.
type Follower interface {
	// Follow is News, but calls take whenever p has moved on, with the lines that it has passed. An error of take ends it.
	Follow(ctx context.Context, p *Position, now time.Time, b *Budget, take func([]Line) error) error
}

// UpdateFeed is a Feed that lists the updates of subscriptions and finalized invoices.
type UpdateFeed interface {
	// Updates returns a page of the updates since a time, newest first, and the next page, or "".
	Updates(ctx context.Context, since time.Time, page string, b *Budget) ([]settle.Update, string, error)
	// Pending reports whether an invoice item that may bill a term's usage still waits for an invoice.
	Pending(ctx context.Context, customer string, t settle.Term, b *Budget) (settle.ItemState, error)
}

// PriceReader is a Feed that tells what usage costs. Without one, only a person carries usage.
type PriceReader interface {
	// OwnLine returns the line that has billed a term, or would have.
	OwnLine(ctx context.Context, l *Line, t settle.Term, b *Budget) (settle.Line, error)
	// OpenLine returns the line that bills usage at t.End. If it can't tell the quantity, it sets t.Price.
	OpenLine(ctx context.Context, customer string, t *settle.Term, b *Budget) (settle.Line, error)
}

// PricesOf returns the reader of a feed's prices, or settle.ErrUnclear.
func PricesOf(feed Feed) (PriceReader, error) {
	var provider Provider = feed
	if v, visits := feed.(*Visitor); visits {
		provider = v.Accounts
	}
	if reader, tells := provider.(PriceReader); tells {
		return reader, nil
	}
	return nil, fmt.Errorf("%w: it doesn't read this provider's prices", settle.ErrUnclear)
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
