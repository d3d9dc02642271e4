package explain

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/units"
)

// EventType says what a line of an export is.
type EventType string

// The types. Those from EventsGone on follow all others, and complete the sums.
const (
	OwnEvent         EventType = "event"       // an item of the application's
	RawEvent         EventType = "row"         // a row of raw usage
	WindowEvent      EventType = "sum"         // an item that weir has made of rows
	CarryEvent       EventType = "carry"       // usage of an earlier period
	ReplacementEvent EventType = "replacement" // of an item that was given up

	EventsGone       EventType = "removed"    // stands for rows or items that are no longer kept
	EventsResult     EventType = "result"     // of rows or items that don't add up
	EventsDifference EventType = "difference" // what no single event accounts for
	EventsEnd        EventType = "end"        // the last line of a bill
)

// Event is a line of an export.
//
// Invariant: for each Bill, Σ Billed is the quantity of its invoice line, or what was accepted if it has none. Σ Used is its
// Total, plus what was enqueued since the report was read.
type Event struct {
	Bill *Bill
	Type EventType
	At   time.Time // of the usage, or the day that is gone; zero for a line about the whole bill

	Tenant      string
	SubjectKind string
	Reference   string // subject_ref, or a row's event_id
	Source      string // of that event_id, or the followed table
	Dimensions  string
	Key         string
	Item        string // its id, after its database if there are several
	Identifier  string // under which the provider has the item

	Value        decimal.NullDecimal // as it was recorded
	Used, Billed decimal.NullDecimal
	Status       string // in words

	counts bool            // the item is billed
	late   decimal.Decimal // the item's quantity, if it was accepted too late for the invoice
	rows   int64           // that are no longer kept, if that is known
	step   Code            // of a difference in Billed
}

// Events calls do for every item and row of the report's bills, in the order of their usage, and then for the lines
// that complete each bill's sums. Its memory doesn't grow with their number. It fails if a database can't be read.
func (r *Report) Events(ctx context.Context, do func(*Event) error) error {
	read := r.reader
	if err := read.sources.failures(); err != nil {
		return fmt.Errorf("the events would be incomplete: %w", err)
	}
	if len(r.Bills) == 0 {
		return nil
	}
	var exports []*export
	for i, b := range read.books {
		exports = append(exports, &export{
			book: b, bill: r.Bills[i], do: do, aggregate: b.aggregate(),
			rows: map[time.Time]*daySum{}, worded: map[string]string{},
		})
	}
	err := read.eachEntry(ctx, func(d *source, e *entry) error {
		if e.id == 0 {
			return exports[e.book].row(e)
		}
		a := e.account
		a.customer = read.aliases.of(a)[0]
		a.meter = read.meter(a.lane, a.meter, e.feature)
		for _, x := range exports {
			if x.book.account == a && x.book.has(e.at) {
				return x.item(d, e)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, x := range exports {
		for _, line := range x.closing() {
			line.Bill = x.bill
			if err := do(&line); err != nil {
				return err
			}
		}
	}
	return nil
}

// export turns the entries of one book into events, and adds them up.
type export struct {
	book      *book
	bill      *Bill
	aggregate string
	do        func(*Event) error

	events       int64
	billed, late decimal.Decimal
	rows         map[time.Time]*daySum // that were found
	worded       map[string]string     // some dimensions, by their JSON
}

// daySum is raw usage of one day.
type daySum struct {
	rows int64
	used decimal.Decimal
}

func (x *export) dayOf(at time.Time) time.Time { return x.book.hourOf(at).Truncate(24 * time.Hour) }

func sumOf(days map[time.Time]*daySum, day time.Time) *daySum {
	if days[day] == nil {
		days[day] = &daySum{}
	}
	return days[day]
}

// rowsAddUp reports whether the total is a sum over single rows.
func (x *export) rowsAddUp() bool { return x.aggregate == "sum" || x.aggregate == "count" }

// event returns what items and rows have in common.
func (x *export) event(e *entry) Event {
	x.events++
	words, known := x.worded[e.dimensions]
	if !known {
		words = pairs(e.dimensions, x.book.hide)
		if len(x.worded) < 1000 {
			x.worded[e.dimensions] = words
		}
	}
	event := Event{Bill: x.bill, At: e.at.UTC(), Tenant: e.tenant, Reference: e.reference, Dimensions: words}
	if e.value != nil {
		value, err := decimal.NewFromString(*e.value)
		event.Value = decimal.NullDecimal{Decimal: value, Valid: err == nil}
	}
	return event
}

func (x *export) row(e *entry) error {
	event := x.event(e)
	event.Type = RawEvent
	event.Source = e.source
	event.Key = e.key
	if e.key != "" && slices.Contains(x.book.hide, "key") {
		event.Key = hidden
	}
	switch {
	case x.aggregate == "sum":
		event.Used = event.Value
	case x.aggregate == "count" && event.Value.Decimal.IsNegative():
		event.Used = decimal.NewNullDecimal(decimal.NewFromInt(-1))
	case x.aggregate == "count":
		event.Used = decimal.NewNullDecimal(decimal.NewFromInt(1))
	}
	day := sumOf(x.rows, x.dayOf(e.at))
	day.rows++
	day.used = day.used.Add(event.Used.Decimal)
	return x.do(&event)
}

func (x *export) item(d *source, e *entry) error {
	b := x.book
	event := x.event(e)
	event.SubjectKind = e.subjectKind
	event.Item = Item{ID: e.id, Database: d.Label}.Name()
	event.Status = b.status(e.kind, e.fate, e.attempted)
	if e.identity != nil {
		event.Identifier = "weir_" + hex.EncodeToString(e.identity)
	}
	switch e.kind {
	case own:
		event.Type = OwnEvent
	case carry:
		event.Type = CarryEvent
	case replacement:
		event.Type = ReplacementEvent
	default:
		event.Type = WindowEvent
	}
	if x.aggregate == "last" || !event.Value.Valid {
		return x.do(&event)
	}
	quantity := b.quantity(&items{kind: e.kind, readable: 1, sum: event.Value.Decimal})
	if e.kind == own || e.kind == copied {
		event.Used = decimal.NewNullDecimal(quantity)
	}
	event.Billed.Valid = true
	switch {
	case e.fate != "":
	case b.tooLate(e.attempted):
		event.late = quantity
		x.late = x.late.Add(quantity)
	default:
		event.counts = true
		event.Billed.Decimal = quantity
		x.billed = x.billed.Add(quantity)
	}
	return x.do(&event)
}

// closing returns the lines that complete the sums.
func (x *export) closing() []Event {
	lines := slices.Concat(x.closeUsed(), x.closeBilled())
	sum := "which " + x.bill.Provider + " has accepted. weir has seen no invoice"
	if i := x.bill.Invoice; i != nil {
		sum = "as on invoice " + i.ID
	}
	status := fmt.Sprintf("Complete, with %s for %s. The column billed adds up to %s, %s.",
		units.Plural(x.events, "line"), x.bill.Period(), Number(x.billed), sum)
	return append(lines, Event{Type: EventsEnd, Status: status})
}

// closeUsed returns the lines for the part of the total that no event has.
func (x *export) closeUsed() (lines []Event) {
	b := x.book
	raw := map[time.Time]*daySum{} // that was counted
	for _, d := range x.bill.Days {
		sumOf(raw, d.Day).used = d.Quantity
	}
	rest := x.bill.Total
	for _, i := range b.items {
		if i.dimensions == nil && (i.kind == own || i.kind == copied) && x.aggregate != "last" {
			day := sumOf(raw, x.dayOf(i.at))
			day.used = day.used.Sub(b.quantity(i))
			rest = rest.Sub(b.quantity(i))
		}
	}
	for _, w := range b.windows {
		sumOf(raw, x.dayOf(w.at)).rows += w.rows
	}
	if !x.rowsAddUp() {
		if gone := x.goneOfAll(); gone != "" {
			lines = append(lines, Event{Type: EventsGone, Status: gone})
		}
		return append(lines, Event{Type: EventsResult, Used: decimal.NewNullDecimal(rest), Status: resultOf(x.aggregate)})
	}
	for _, d := range x.bill.Days {
		all := raw[d.Day]
		found := sumOf(x.rows, d.Day)
		lacks := all.used.Sub(found.used)
		line := Event{Type: EventsGone, At: d.Day, Used: decimal.NewNullDecimal(lacks)}
		switch {
		case found.rows < all.rows:
			line.rows = all.rows - found.rows
			line.Status = fmt.Sprintf("weir has counted %s on this day, and no longer keeps %s. "+
				"This line is the sum of the removed rows.",
				units.Plural(all.rows, "row"), units.Plural(line.rows, "row"))
		case lacks.IsZero():
			continue
		case all.rows == 0 && b.sources[0].lostWindows(d.Day):
			line.Status = "weir no longer keeps the rows of this day. This is their sum."
		default:
			line.Type = EventsDifference
			line.Status = "The day's total differs from the sum of its rows by this amount. " +
				"That can happen when a billing period begins within a window, the time span that weir adds up."
		}
		lines = append(lines, line)
	}
	return lines
}

// goneOfAll says how many of the bill's rows weren't found, or returns "".
func (x *export) goneOfAll() string {
	var found int64
	first := x.bill.To
	for day, sum := range x.rows {
		found += sum.rows
		if day.Before(first) {
			first = day
		}
	}
	if found >= x.bill.Rows {
		return ""
	}
	gone := fmt.Sprintf("weir has counted %s, and no longer keeps %s.", units.Plural(x.bill.Rows, "row"), units.Plural(x.bill.Rows-found, "row"))
	if found > 0 {
		gone += " The rows of the days before " + first.Format("2 Jan 2006") + " are gone."
	}
	return gone
}

func resultOf(aggregate string) string {
	switch aggregate {
	case "last":
		return "The latest level of the period."
	case "max":
		return "The highest value of the period."
	case "unique":
		return "The number of different things in the period."
	}
	return "Each level, multiplied by the time for which it lasted."
}

// closeBilled returns the lines that lead from the items to the invoice, and adds them to x.billed.
func (x *export) closeBilled() (lines []Event) {
	add := func(line Event, quantity decimal.Decimal) {
		if !quantity.IsZero() {
			line.Billed = decimal.NewNullDecimal(quantity)
			lines = append(lines, line)
			x.billed = x.billed.Add(quantity)
		}
	}
	if x.aggregate == "last" {
		add(Event{Type: EventsResult, Status: "The latest level that " + x.bill.Provider + " has accepted."}, x.bill.Sent)
	} else {
		const status = "weir no longer keeps these items. Their sum comes from the hourly totals."
		add(Event{Type: EventsGone, Status: status}, x.book.tally().removed)
	}
	invoice := x.bill.Invoice
	if invoice == nil {
		return lines
	}
	late := invoice.Steps.of(Late).Add(x.late) // that no item is marked with
	steps := slices.DeleteFunc(slices.Clone(invoice.Steps), func(s Step) bool { return s.Code == Late || s.Code == UnreadItems })
	if i := slices.IndexFunc(steps, func(s Step) bool { return s.Code == Divided }); i >= 0 { // the step Late is in packages
		steps.addFor(Divided, steps[i].Why, late)
	} else {
		steps.add(Late, late)
	}
	steps.add(Unexplained, invoice.Quantity.Sub(steps.after(x.billed)))
	for _, s := range steps.worded(x.bill.Provider) {
		add(Event{Type: EventsDifference, Status: s.Name + ": " + s.Why + ".", step: s.Code}, s.Quantity)
	}
	return lines
}
