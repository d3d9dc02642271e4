package explain

import (
	"errors"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// Query says what to explain.
type Query struct {
	Name string // of a tenant, a provider's customer or an invoice
	// At is a moment in the billing periods to explain. Defaults to Hour; for an invoice, to all its lines; else to now, or
	// to the latest usage if the current periods have none.
	At          time.Time
	Meter, Lane string // only these; "" for all
	// AllItems reads each item, however many the customer has. Otherwise hourly totals stand for those of busy hours.
	AllItems bool

	Hour time.Time // unless it is zero, each bill gets the Detail of this hour
	Skip int       // that many of the hour's items are left out
	Rows bool      // the Detail also gets rows of raw usage
	Next string    // Rows.Next of the previous page
	// Summarize leaves out the hour's items if its windows have made more than a page of them.
	Summarize bool

	// Hide has the keys of payloads and dimensions whose values the reader may not see.
	Hide []string
}

// ErrNotFound is returned by Read, wrapped, if no tenant, customer or invoice has the name. Test with errors.Is.
var ErrNotFound = errors.New("weir knows no tenant, customer or invoice")

// ErrQuery is returned by Read, wrapped, if the fields of a Query don't fit together. Test with errors.Is.
var ErrQuery = errors.New("this can't be explained")

// Report is the answer to a Query. Quantities are exact decimals, and times are in UTC.
type Report struct {
	Name      string            `json:"name"`
	Kind      string            `json:"kind"` // what the name is: tenant, customer or invoice
	Customers []string          `json:"customers"`
	Tenants   []string          `json:"tenants"`
	Names     map[string]string `json:"names,omitempty"`  // of the tenants that have one
	At        time.Time         `json:"at,omitzero"`      // zero for a whole invoice
	Tables    []Table           `json:"tables,omitempty"` // where the usage comes from
	Bills     []*Bill           `json:"bills"`
	// Unbilled is what isn't billed until somebody acts, of all periods and lanes. Its Uncounted part is in no Bill.
	Unbilled unbilled.Usage `json:"unbilled_usage,omitempty"`
	// Earlier and Later are values of Query.At for the neighbouring periods; zero if there are none.
	Earlier  time.Time `json:"earlier,omitzero"`
	Later    time.Time `json:"later,omitzero"`
	Invoices []Listed  `json:"invoices"` // the customers' latest lines, newest first
	// Unread has the databases that couldn't be read. Their usage is missing in every figure.
	Unread []Unread `json:"unread_databases,omitempty"`
	Notes  []string `json:"notes,omitempty"`

	reader *reader // that has made it; for Events
}

// Unexplained returns the number of bills that have a difference without a name.
func (r *Report) Unexplained() (n int) {
	for _, b := range r.Bills {
		if b.Has(Unexplained) {
			n++
		}
	}
	return n
}

// Twin reports whether another of the report's bills has the same customer and meter, and goes elsewhere.
func (r *Report) Twin(b *Bill) bool {
	return slices.ContainsFunc(r.Bills, func(o *Bill) bool {
		return o.Customer == b.Customer && o.Meter == b.Meter && (o.Lane != b.Lane || o.Mode != b.Mode)
	})
}

// Unread is a database that couldn't be read.
type Unread struct {
	Database string `json:"database"`
	Error    string `json:"error"`
}

// Listed is an invoice line in the list of a customer's.
type Listed struct {
	Invoice  string          `json:"invoice"`
	Meter    string          `json:"meter"`
	From     time.Time       `json:"from"`
	To       time.Time       `json:"to"`
	Quantity decimal.Decimal `json:"quantity"`
	Status   verdict.Status  `json:"status"`
	// Unsettled means that the line has a difference about which nobody has decided.
	Unsettled bool `json:"unsettled"`
	// Settling means that the standing policy is about to, so that it waits for no person.
	Settling bool `json:"settling,omitempty"`
}

// Bill is one customer's usage of one of the provider's meters in one billing period.
type Bill struct {
	Customer string    `json:"customer"` // "" if the tenant has none yet, or the usage is free
	Meter    string    `json:"meter"`
	Lane     string    `json:"lane"`
	Mode     string    `json:"mode"`
	Provider string    `json:"provider"` // what people call the lane's destination
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`   // exclusive
	Open     bool      `json:"open"` // the period hasn't ended, and nor has the subscription
	// Ended is by when the customer's last subscription had ended, if the bill has no invoice and reaches that time.
	Ended time.Time `json:"subscription_ended,omitzero"`
	// PriceRemoved means that only the meter's price is known to have ended then.
	PriceRemoved bool `json:"price_removed,omitempty"`
	// Cut is when an invoice has ended the last period early, if weir doesn't know whether the subscription goes on.
	Cut time.Time `json:"period_ended_early,omitzero"`
	// NoInvoice is a sentence that says why weir expects no invoice for other reasons, or "".
	NoInvoice string `json:"no_invoice,omitempty"`
	// Unseen means that the bill is open, and weir has seen no subscription of the customer yet.
	Unseen bool `json:"no_subscription_seen,omitempty"`
	// CalendarMonth means that weir doesn't know the billing period, and From and To only follow the calendar.
	CalendarMonth bool `json:"calendar_month,omitempty"`
	// Aggregate is that of the meter in weir, or the provider's formula for a producer's own items.
	Aggregate string `json:"aggregate"`
	Reading   string `json:"reading"` // how the days relate to the total
	Summary   string `json:"summary"` // the answer, in a sentence or two
	// Agrees means that all was read, and that a line was compared, has exactly the total, and leaves nothing in doubt.
	Agrees bool `json:"agrees"`

	Ledger
	Rows    int64    `json:"rows"`    // of raw usage that were counted
	Invoice *Invoice `json:"invoice"` // nil if weir has stored no line for the period

	Days       []Day    `json:"days"`                 // every day of the period up to today, or to the latest usage
	Dimensions []Share  `json:"dimensions,omitempty"` // the largest first; empty if the usage has none
	Tenants    []Share  `json:"tenants,omitempty"`
	Databases  []Share  `json:"databases,omitempty"` // empty unless there are several
	Notes      []string `json:"notes,omitempty"`
	Detail     *Detail  `json:"hour,omitempty"`

	TakenBack []TakenBack `json:"taken_back,omitempty"` // Total is what is left after that
}

// Has reports whether any of the bill's steps has the code.
func (b *Bill) Has(code Code) bool {
	return b.Steps.has(code) || b.Invoice != nil && b.Invoice.Steps.has(code)
}

// Free reports whether the bill has the usage that nobody pays for. It has no customer.
func (b *Bill) Free() bool { return b.Customer == "" && b.Steps.has(Free) }

// Level reports whether the days and hours are levels, which don't add up.
func (b *Bill) Level() bool { return b.Aggregate == "last" }

// Ledger leads from what was used to what the provider has accepted.
//
// Invariant: Total + Σ Steps = Sent.
type Ledger struct {
	Total decimal.Decimal `json:"total"`
	Steps Steps           `json:"steps"`
	Sent  decimal.Decimal `json:"sent"`
}

// Invoice is a bill's invoice line, as it was last compared.
//
// Invariant: Bill.Sent + Σ Steps = Quantity.
type Invoice struct {
	ID       string          `json:"id"`
	Steps    Steps           `json:"steps"`
	Quantity decimal.Decimal `json:"quantity"`
	Status   verdict.Status  `json:"status"`
	// Owed is what the comparison expects of the line; null if it isn't compared.
	Owed decimal.NullDecimal `json:"owed"`
	// Settling means that the standing policy is about to decide.
	Settling bool `json:"settling,omitempty"`
	// Carried and WrittenOff are what was decided about the usage that the line lacks; Undecided is the rest.
	Carried    decimal.Decimal `json:"carried"`
	WrittenOff decimal.Decimal `json:"written_off"`
	Undecided  decimal.Decimal `json:"undecided"`
	ComparedAt time.Time       `json:"compared_at"`
}

// Day is a day in UTC, or the part of it that is in the period.
type Day struct {
	Day      time.Time       `json:"day"`
	Quantity decimal.Decimal `json:"quantity"`
	Hours    []Hour          `json:"hours"` // those with usage
}

// Hour is an hour, or the part of it that is in the period.
type Hour struct {
	Hour     time.Time       `json:"hour"`
	Quantity decimal.Decimal `json:"quantity"`
}

// Share is a part of a total.
type Share struct {
	Name     string          `json:"name"`
	Quantity decimal.Decimal `json:"quantity"`
}

// Detail is one hour of a bill.
type Detail struct {
	Hour time.Time `json:"hour"`
	Ledger
	Statuses   []StatusSum `json:"statuses,omitempty"` // of all the hour's items; empty for a level
	Summarized bool        `json:"-"`                  // Items is left empty: see Query.Summarize
	Items      []Item      `json:"items"`
	// Skipped items come before Items, and More after them.
	Skipped int   `json:"skipped"`
	More    bool  `json:"more"`
	Raw     bool  `json:"raw"` // the hour may have rows of raw usage
	Rows    *Rows `json:"rows,omitempty"`
}

// Count returns how many items the hour's Statuses have.
func (d *Detail) Count() (n int64) {
	for _, s := range d.Statuses {
		n += s.Items
	}
	return n
}

// StatusSum is the items of an hour that have one status.
type StatusSum struct {
	Status   string          `json:"status"` // in words
	Items    int64           `json:"items"`
	Quantity decimal.Decimal `json:"quantity"`
}

// Item is an amount that weir has sent to the provider, or is to send.
type Item struct {
	ID         int64           `json:"id"`
	Database   string          `json:"database,omitempty"`
	Tenant     string          `json:"tenant"`
	At         time.Time       `json:"at"`
	Quantity   decimal.Decimal `json:"quantity"`
	Dimensions string          `json:"dimensions"`
	State      string          `json:"state"`
	Status     string          `json:"status"` // in words
}

// Rows is a page of an hour's raw usage, in the order in which it was recorded.
type Rows struct {
	Rows []Row `json:"rows"`
	// Found is how many this page and the earlier ones have. Counted is how many weir has counted; nil if that isn't known for
	// an hour.
	Found   int64  `json:"found"`
	Counted *int64 `json:"counted"`
	Next    string `json:"next,omitempty"` // for Query.Next; "" if the search has ended
	Summary string `json:"summary"`
}

// Row is a row of raw usage.
type Row struct {
	Database   string          `json:"database,omitempty"`
	Tenant     string          `json:"tenant"`
	At         time.Time       `json:"at"`
	Value      decimal.Decimal `json:"value"`
	Dimensions string          `json:"dimensions"`
	Key        string          `json:"key,omitempty"`
}
