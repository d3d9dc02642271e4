package explain

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// Outline is what weir knows of a Query's bills without reading an item, so its cost doesn't grow with their number. It
// has no total and no difference, since the items may add to both. It may also lack whole meters.
type Outline struct {
	Name      string
	Customers []string
	Bills     []OutlinedBill
	Unread    []Unread
}

// OutlinedBill is the part of a Bill that needs no item.
type OutlinedBill struct {
	Customer, Meter, Lane, Provider string
	Period                          string // in words

	Counted   *decimal.Decimal // of raw usage; nil if there is none
	Confirmed *decimal.Decimal // by the provider's sums, in the hours that are wholly in the period; nil if none is
	Invoice   string           // "" if weir has stored no line
	Invoiced  *decimal.Decimal
}

// Title returns a bill's meter, with what tells it from the outline's other bills.
func (o *Outline) Title(b OutlinedBill) string {
	title := cmp.Or(b.Meter, "An unknown meter")
	if b.Customer == "" {
		title += ", without a customer"
	} else if len(o.Customers) > 1 {
		title += " of " + b.Customer
	}
	if slices.ContainsFunc(o.Bills, func(other OutlinedBill) bool { return other.Meter == b.Meter && other.Lane != b.Lane }) {
		title += " (" + b.Lane + ")"
	}
	return title
}

// ReadOutline returns the outline for a query. It is for the time that Read takes for a customer with many items.
func ReadOutline(ctx context.Context, c Config, q Query) (*Outline, error) {
	r, err := newReader(c, q)
	if err != nil {
		return nil, err
	}
	r.outlining = true
	if err := r.findBooks(ctx); err != nil {
		return nil, err
	}
	o := &Outline{Name: r.Name, Customers: r.Customers, Unread: r.sources.unread()}
	for _, b := range r.books {
		o.Bills = append(o.Bills, b.outline())
	}
	return o, nil
}

// readTotals reads a database's windows and confirmed hours between some bounds.
func (r *reader) readTotals(ctx context.Context, db machine.DB, d *source, bounds []time.Time) error {
	whole := span{From: bounds[0], To: bounds[len(bounds)-1]}
	if err := d.readConfirmed(ctx, db, r.Customers, whole); err != nil {
		return err
	}
	return d.readWindows(ctx, db, bounds)
}

// outline is bill for a book whose items are the confirmed hours.
func (b *book) outline() OutlinedBill {
	period := &Bill{From: b.From, To: b.To, CalendarMonth: !b.Known}
	o := OutlinedBill{Customer: b.customer, Meter: b.meter, Lane: b.lane, Provider: b.provider, Period: period.Period()}
	if len(b.windows) > 0 {
		raw := *b
		raw.items = nil
		o.Counted = new(raw.tally().Total)
	}
	if len(b.items) > 0 {
		o.Confirmed = new(b.tally().Sent)
	}
	if b.line != nil {
		o.Invoice = b.line.Invoice
		o.Invoiced = &b.line.Quantity
	}
	return o
}
