package settle

import (
	"slices"
	"time"
)

// Span is a time from Start up to End, which it excludes.
type Span struct{ Start, End time.Time }

// Has reports whether a time is in the span.
func (s Span) Has(t time.Time) bool { return !t.Before(s.Start) && t.Before(s.End) }

func minute(t time.Time) time.Time { return t.UTC().Truncate(time.Minute) }

func later(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

func earlier(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

// Kind is the state of a subscription during a term.
type Kind string

// The first three kinds concern one meter, and the others all.
const (
	PricedTerm   Kind = "priced"
	TrialTerm    Kind = "trial"
	UnpricedTerm Kind = "unpriced"
	ActiveTerm   Kind = "active" // it ends with a pause
	PausedTerm   Kind = "paused"
	UnknownTerm  Kind = "unknown" // its event doesn't show all prices
)

// Term is a time in which a subscription has one state, and one price for a meter. All names are the provider's ids.
type Term struct {
	Subscription string    `json:"subscription,omitempty"`
	Meter        string    `json:"meter"`
	Price        string    `json:"price,omitempty"` // "": none, or for a reader of prices the subscription's latest
	Start        time.Time `json:"start,omitzero"`  // an event only tells that of the term's last period
	End          time.Time `json:"end,omitzero"`

	// These are only known from an event.
	Kind      Kind      `json:"kind,omitempty"`
	PeriodEnd time.Time `json:"period_end,omitzero"` // when its period was to be invoiced
	Next      string    `json:"next,omitempty"`      // the price that has replaced it; "" if none has
	Discounts []string  `json:"discounts,omitempty"` // at its end

	// Item tells apart the prices that a subscription has on the meter at once. It may be "".
	Item string `json:"-"`
	// OtherFormula means that its price was on an earlier meter with the same event name, which counted in other units.
	OtherFormula bool `json:"-"`
}

// Update is what an event says about a customer's subscription or invoice.
type Update struct {
	Event    string    `json:"Event"`
	Customer string    `json:"Customer"`
	At       time.Time `json:"At"`
	Ended    []Term    `json:"Ended"`
	Invoice  string    `json:"Invoice"` // that was voided or got a credit note, or ""
}

// How long a provider may take.
const (
	EventLag  = time.Hour     // to list an event
	DraftLag  = 2 * time.Hour // to create a draft after its period
	LongDraft = 4 * day       // to finalize a draft by itself
)

const day = 24 * time.Hour
