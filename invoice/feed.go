package invoice

import (
	"context"
	"time"
)

// Feed is a Provider that can be followed.
type Feed interface {
	Provider
	// News returns the metered lines of the invoices that were finalized since p, and moves p on. With an error, it
	// returns the lines of the invoices that it has read completely, and p stands after those.
	News(ctx context.Context, p *Position, now time.Time, b *Budget) ([]Line, error)
	// Subscriptions returns the subscriptions of a customer, or of all if it is "", including those that have ended.
	Subscriptions(ctx context.Context, customer string, b *Budget) ([]Subscription, error)
}

// lookBack is the age of the oldest invoices that the first round reads. No provider takes older usage either.
const lookBack = 40 * 24 * time.Hour

// Position is how far a Feed has been read. It is stored as JSON.
type Position struct {
	Since  time.Time            `json:"since"`            // the next listing has the invoices that were created from then on
	Began  time.Time            `json:"began,omitzero"`   // when a listing began that isn't finished
	After  string               `json:"after,omitempty"`  // the last invoice that it has read
	Newest time.Time            `json:"newest,omitzero"`  // the latest creation of an invoice
	Done   map[string]time.Time `json:"done,omitempty"`   // by id, the creation of finalized invoices that a listing may repeat
	Drafts map[string]Draft     `json:"drafts,omitempty"` // by id
	Prices map[string]Price     `json:"prices,omitempty"` // by id
	// Visits has the customers whom a Feed of ByCustomer follows: by id, or by an item's name for them until that is known.
	Visits map[string]*Visit `json:"visits,omitempty"`
	// Paid counts the paid invoices with an amount, by the day (time.DateOnly, UTC) of their creation.
	Paid map[string]int `json:"paid,omitempty"`
}

// Visit is what was last read of a customer.
type Visit struct {
	Active        time.Time      `json:"active"`        // when a round last saw a new item
	Read          time.Time      `json:"read,omitzero"` // when the customer was last asked about
	Due           time.Time      `json:"due,omitzero"`  // when a new invoice is expected; zero if none is
	Aliases       []string       `json:"aliases,omitempty"`
	Invoices      uint64         `json:"invoices,omitempty,string"` // a digest of their lines
	Subscriptions []Subscription `json:"subscriptions,omitempty"`
}

// Draft is an invoice that isn't finalized.
type Draft struct {
	Customer string    `json:"customer"`
	Start    time.Time `json:"start"` // of its period
	Created  time.Time `json:"created"`
	Due      time.Time `json:"due"` // when to read it again
	// Stalled means that the provider won't finalize it by itself.
	Stalled bool `json:"stalled,omitempty"`
}

// Price is what never changes about a price, as in Line.
type Price struct {
	MeterID  string `json:"meter,omitempty"` // "" if it isn't metered
	DivideBy int64  `json:"divide_by,omitempty"`
	RoundUp  bool   `json:"round_up,omitempty"`
}

// Subscription says which usage a customer can expect on invoices.
type Subscription struct {
	ID             string `json:",omitempty"` // as in Line.Subscription; "" if it is unknown
	Customer       string
	Aliases        []string  `json:"-"`         // as in Line
	Started, Ended time.Time `json:",omitzero"` // Ended is zero while it goes on
	Trial, Pause   Span      `json:",omitzero"` // usage is free; zero for none
	// KeepsRemoved means that the next invoice also bills items that were removed in the current period.
	KeepsRemoved bool
	Items        []SubscriptionItem
	// Uncollected means that its coming invoice may be voided or stay a draft.
	Uncollected bool `json:",omitempty"`
	// CollectionPaused means that this is so on purpose.
	CollectionPaused bool `json:",omitempty"`
	// Paid means that one of its prices is known to cost something.
	Paid bool `json:",omitempty"`
}

// SubscriptionItem is a price of a subscription.
type SubscriptionItem struct {
	MeterID string // "" if it isn't metered
	Period  Span   // the current one
	// Added is when the item was added, perhaps with another price; zero if the provider doesn't tell.
	Added time.Time `json:",omitzero"`
}
