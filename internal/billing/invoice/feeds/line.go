package feeds

import (
	"cmp"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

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

	Details `json:"-"`
}

// Details is what weir keeps of a line, and doesn't show.
type Details struct {
	Item      string `json:"Item"`      // the provider's name for what the line bills, if it has one
	MeterID   string `json:"MeterID"`   // as in reconcile.Meter; "" if it is unknown
	Truncated bool   `json:"Truncated"` // Quantity has lost its fraction
	DivideBy  int64  `json:"DivideBy"`  // if it is above 1, Quantity may have been divided by it, and rounded
	RoundUp   bool   `json:"RoundUp"`
	// Unless both are 0, Quantity stands for any usage between Quantity - Less and Quantity + More, exclusively.
	Less decimal.Decimal `json:"Less,omitzero"`
	More decimal.Decimal `json:"More,omitzero"`
	// Roundings is how many parts of Quantity the provider may have rounded, each by itself.
	Roundings int `json:"Roundings,omitempty"`

	// The provider fixed the quantity at one of these times, which may be the same.
	Drafted time.Time `json:"Drafted"`
	Fixed   time.Time `json:"Fixed"`
	// Estimated means that Fixed is only the usual time, so the line may have any usage that was ever sent.
	Estimated bool `json:"Estimated,omitempty"`
	// InvoiceStart is where the period of the whole invoice begins. It is before Start if the price began later.
	InvoiceStart time.Time `json:"InvoiceStart"`
	// Sharp means that the provider cuts usage exactly at Start and End.
	Sharp bool `json:"Sharp,omitempty"`
	// Total means that Quantity is known to cover the whole period, whatever earlier invoices have billed.
	Total bool `json:"Total"`

	// Skip is why the line can't be compared, or "".
	Skip string `json:"Skip"`
	// Doubt is why a difference that the items don't explain proves nothing, or "".
	Doubt string `json:"Doubt"`
	// Credited means that the invoice has credit notes.
	Credited bool `json:"Credited"`
	// NoCarry is why usage that missed the line can't be carried forward, or "".
	NoCarry string `json:"NoCarry,omitempty"`
	// Unbillable means that the invoice isn't charged, as while another system still bills the customer.
	Unbillable bool `json:"Unbillable,omitempty"`
	// Interim means that the line's period goes on, so only a later line accounts for its usage.
	Interim bool `json:"Interim,omitempty"`
	// Bare means that it is an invoice item of the subscription that doesn't show its meter or period. It is skipped,
	// but may bill the usage of a removed price.
	Bare bool `json:"Bare,omitempty"`
	// Void means that the invoice was meant to be paid, and was voided without a replacement. Set Skip too.
	// A line of 400 then becomes a debt of 400, if its meter has a standing policy.
	Void bool `json:"Void,omitempty"`
	// Forgiven means that the invoice was never meant to be paid, as when paused collection voids
	// it or marks it uncollectible. If it is void, set Skip too, but not Void. The line's own usage
	// is no debt, but what was carried to it is.
	Forgiven bool `json:"Forgiven,omitempty"`
	// Costless means that its price is 0.
	Costless bool `json:"Costless,omitempty"`
}

// Names returns all names by which items may mean the line's customer.
func (l *Line) Names() []string { return append([]string{l.Customer}, l.Aliases...) }

// Span returns the line's period.
func (l *Line) Span() Span { return Span{Start: l.Start, End: l.End} }

// Margin returns for how long after a bound usage may be on either side of it.
func (l *Line) Margin() time.Duration {
	if l.Sharp {
		return 0
	}
	return time.Minute
}

// Billable returns what some usage would bill. A negative amount bills 0, unless the line shows one.
func (l *Line) Billable(usage decimal.Decimal) decimal.Decimal {
	if l.Quantity.IsNegative() {
		return usage
	}
	return decimal.Max(usage, decimal.Zero)
}

// Revoked reports whether the line's invoice no longer bills anything.
func (l *Line) Revoked() bool { return l.Void || l.ReplacedBy != "" }

// BillsNothing reports whether the line's invoice is void without a replacement, or was never meant to be paid.
func (l *Line) BillsNothing() bool { return l.Void || l.Forgiven }

// Collects reports whether the customer is meant to pay anything for the line's usage.
func (l *Line) Collects() bool { return !l.BillsNothing() && !l.Costless }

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

// Span is a time from Start up to End, which it excludes.
type Span struct{ Start, End time.Time }

// Has reports whether a time is in the span.
func (s Span) Has(t time.Time) bool { return settle.Span(s).Has(t) }

// Overlaps reports whether some time is in both spans.
func (s Span) Overlaps(other Span) bool {
	return s.Start.Before(other.End) && other.Start.Before(s.End)
}

// Including returns the span that also has the minute of a time. The zero Span is empty.
func (s Span) Including(t time.Time) Span {
	minute := t.UTC().Truncate(time.Minute)
	return Span{Start: ledger.Earlier(cmp.Or(s.Start, minute), minute), End: ledger.Later(s.End, minute.Add(time.Minute))}
}

// MeterNames has the event name and the formula of each meter, by id.
type MeterNames map[string]NamedMeter

// NamedMeter is what items know of a meter.
type NamedMeter struct {
	Event   string
	Formula ledger.Formula
}
