package invoice

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// Provider reads a provider's invoices. It calls Budget.Spend before each request.
type Provider interface {
	// Lines returns the metered lines of the finalized invoices that the query selects. With an error, it also returns
	// the lines that it has read.
	Lines(ctx context.Context, q Query, b *Budget) ([]Line, error)
	// Terms returns why a line may differ on purpose. It is called only for lines that seem to be wrong.
	Terms(ctx context.Context, l *Line, b *Budget) (Terms, error)
}

// lag is how long a provider may take to process an event, plus a margin for the clocks.
const lag = 2 * time.Minute

// Query selects invoices.
type Query struct {
	Since       time.Time // created then or later; ignored with Invoice
	Customer    string    // "" for any
	Invoice     string    // its id; "" for any
	Meter       string    // only lines of the meter with this event name; "" for any
	MaxRequests int
}

// Line is what an invoice bills for one metered price and period. The lines of a price's tiers are one Line.
type Line struct {
	Invoice      string          `json:"invoice"`
	Customer     string          `json:"customer"`
	Subscription string          `json:"subscription,omitempty"`
	Price        string          `json:"price,omitempty"`
	Start        time.Time       `json:"period_start"` // a full minute
	End          time.Time       `json:"period_end"`   // likewise; exclusive
	Quantity     decimal.Decimal `json:"invoiced"`
	Notes        []string        `json:"notes,omitempty"`
	// Aliases are the other names by which items may mean the customer.
	Aliases []string `json:"aliases,omitempty"`
	// ReplacedBy is the invoice that has counted the usage again, if the line's is void.
	ReplacedBy string `json:"replaced_by,omitempty"`

	Item      string `json:"-"` // the provider's name for what the line bills, if it has one
	MeterID   string `json:"-"` // as in reconcile.Meter; "" if it is unknown
	Truncated bool   `json:"-"` // Quantity has lost its fraction
	DivideBy  int64  `json:"-"` // if it is above 1, Quantity may have been divided by it, and rounded
	RoundUp   bool   `json:"-"`
	// Unless both are 0, Quantity stands for any usage between Quantity - Less and Quantity + More, exclusively.
	Less, More decimal.Decimal `json:"-"`
	// Roundings is how many parts of Quantity the provider may have rounded, each by itself.
	Roundings int `json:"-"`

	// The provider fixed the quantity at one of these times, which may be the same.
	Drafted, Fixed time.Time `json:"-"`
	// Estimated means that Fixed is only the usual time, so the line may have any usage that was ever sent.
	Estimated bool `json:"-"`
	// InvoiceStart is where the period of the whole invoice begins. It is before Start if the price began later.
	InvoiceStart time.Time `json:"-"`
	// Sharp means that the provider cuts usage exactly at Start and End.
	Sharp bool `json:"-"`
	// Total means that Quantity is known to cover the whole period, whatever earlier invoices have billed.
	Total bool `json:"-"`

	// Skip is why the line can't be compared, or "".
	Skip string `json:"-"`
	// Doubt is why a difference that the items don't explain proves nothing, or "".
	Doubt string `json:"-"`
	// Credited means that the invoice has credit notes.
	Credited bool `json:"-"`
	// NoCarry is why usage that missed the line can't be carried forward, or "".
	NoCarry string `json:"-"`
	// Unbillable means that the invoice isn't charged, as while another system still bills the customer.
	Unbillable bool `json:"-"`
	// Interim means that the line's period goes on, so only a later line accounts for its usage.
	Interim bool `json:"-"`
	// Bare means that it is an invoice item of the subscription that doesn't show its meter or period. It is skipped,
	// but may bill the usage of a removed price.
	Bare bool `json:"-"`
	// Void means that the invoice was meant to be paid, and was voided without a replacement. Set Skip too.
	// A line of 400 then becomes a debt of 400, if its meter has a standing policy.
	Void bool `json:"-"`
	// Forgiven means that the invoice was never meant to be paid, as when paused collection voids
	// it or marks it uncollectible. If it is void, set Skip too, but not Void. The line's own usage
	// is no debt, but what was carried to it is.
	Forgiven bool `json:"-"`
}

// names returns all names by which items may mean the line's customer.
func (l *Line) names() []string { return append([]string{l.Customer}, l.Aliases...) }

func (l *Line) span() Span { return Span{Start: l.Start, End: l.End} }

// margin returns for how long after a bound usage may be on either side of it.
func (l *Line) margin() time.Duration {
	if l.Sharp {
		return 0
	}
	return time.Minute
}

// billable returns what some usage would bill. A negative amount bills 0, unless the line shows one.
func (l *Line) billable(usage decimal.Decimal) decimal.Decimal {
	if l.Quantity.IsNegative() {
		return usage
	}
	return decimal.Max(usage, decimal.Zero)
}

// account names a customer's meter.
type account struct{ Customer, Meter string }

// Terms are the reasons for which a line may differ from its period's usage.
type Terms struct {
	Trial bool
	// Earlier has the quantities of invoices in the course of the period. They are running totals or remainders.
	Earlier []decimal.Decimal
	// MaybeTrial means that the line has charged nothing, and the provider doesn't show whether it was a trial.
	MaybeTrial bool `json:",omitempty"`
	// EndedAt is when the subscription has ended, if that is in the minute of the line's End, and no other line can bill
	// that minute. Otherwise it is zero.
	EndedAt time.Time `json:",omitzero"`
}

// Budget counts requests to a provider.
type Budget struct{ Max, Used int }

// ErrBudget is returned by Budget.Spend if no request is left. Test with errors.Is.
var ErrBudget = errors.New("the maximum number of requests is reached")

// ErrPermission is returned by a Provider, wrapped, if the credentials may not read something. Test with errors.Is.
var ErrPermission = errors.New("the key needs the permission")

// Spend takes one request.
func (b *Budget) Spend() error {
	if b.Used >= b.Max {
		return ErrBudget
	}
	b.Used++
	return nil
}

// Span is a time from Start up to End, which it excludes.
type Span struct{ Start, End time.Time }

func (s Span) has(t time.Time) bool { return settle.Span(s).Has(t) }

func (s Span) overlaps(other Span) bool {
	return s.Start.Before(other.End) && other.Start.Before(s.End)
}

// including returns the span that also has the minute of a time. The zero Span is empty.
func (s Span) including(t time.Time) Span {
	minute := t.UTC().Truncate(time.Minute)
	return Span{Start: ledger.Earlier(cmp.Or(s.Start, minute), minute), End: ledger.Later(s.End, minute.Add(time.Minute))}
}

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
	// Carried means that usage was carried from one of the customer's invoices, so the visits never end.
	Carried bool `json:"carried,omitempty"`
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
	// Plan is as in free.Kind. It is nil if the provider has no plans.
	Plan []string `json:",omitempty"`
}

// SubscriptionItem is a price of a subscription.
type SubscriptionItem struct {
	MeterID string // "" if it isn't metered
	Period  Span   // the current one
	// Added is when the item was added, perhaps with another price; zero if the provider doesn't tell.
	Added time.Time `json:",omitzero"`
}
