package explain

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/units"
)

// CustomerLine is a line of the file that can go to the customer: a billed event, or an amount that no single event has.
//
// Invariant: for each Bill, Σ Quantity is the quantity of its invoice line, or what was accepted if it has none.
type CustomerLine struct {
	At         time.Time // of the usage, or the day that the line stands for; zero if it is about the whole period
	Reference  string    // the application's name for the event, or what the line is, in words
	Meter      string
	Dimensions string
	Quantity   decimal.Decimal
}

// CustomerLines calls do for the billed events of Events, and then for the lines that lead from those to each invoice line.
// It leaves out the bills that no customer pays.
//
// An application's item is billed or not by itself, so only the billed ones get a line. Raw usage is billed through
// sums, which don't say which row they lack. So every row gets a line, and further lines deduct what wasn't billed.
func (r *Report) CustomerLines(ctx context.Context, do func(*CustomerLine) error) error {
	var all []*customerBill
	byBill := map[*Bill]*customerBill{}
	for i, b := range r.reader.books {
		if !b.goesToACustomer() {
			continue
		}
		for _, other := range all {
			if other.book.meter == b.meter && other.book.account != b.account {
				return fmt.Errorf("%w: one file would mix the usage of meter %s by %s with that by %s. "+
					"Export one invoice, or one customer and lane",
					ErrQuery, b.meter, other.book.account.words(), b.account.words())
			}
		}
		c := &customerBill{book: b, bill: r.Bills[i], do: do}
		all = append(all, c)
		byBill[c.bill] = c
	}
	return r.Events(ctx, func(e *Event) error {
		if c := byBill[e.Bill]; c != nil {
			return c.add(e)
		}
		return nil
	})
}

func (a account) words() string {
	return fmt.Sprintf("%s (lane %s, %s mode)", a.customer, a.lane, a.mode)
}

// goesToACustomer reports whether the book is neither free usage, nor copies for a destination that doesn't invoice.
func (b *book) goesToACustomer() bool {
	copies := slices.ContainsFunc(b.items, func(i *items) bool { return i.kind == copied })
	return b.line != nil || b.customer != "" && !copies
}

// customerBill turns the events of one bill into its lines.
type customerBill struct {
	book *book
	bill *Bill
	do   func(*CustomerLine) error

	listed decimal.Decimal // the sum of the lines so far
	steps  Steps           // that lead on from the events
}

// replacedIDs is what weir replace appends to the reference of the item that it copies.
var replacedIDs = regexp.MustCompile(`(~\d+)+$`)

func (c *customerBill) add(e *Event) error {
	switch e.Type {
	case OwnEvent, ReplacementEvent, CarryEvent:
		if e.counts {
			return c.list(e.At, referenceOf(e), e.Dimensions, e.Billed.Decimal)
		}
	case RawEvent:
		if e.Used.Valid {
			return c.list(e.At, e.Reference, e.Dimensions, e.Used.Decimal)
		}
	case WindowEvent:
		c.steps.add(Late, e.late.Neg())
	case EventsGone:
		if e.Used.Valid {
			return c.list(e.At, goneWords(e.rows), "", e.Used.Decimal)
		}
	case EventsResult:
		return c.addResult(e)
	case EventsDifference:
		if e.Used.Valid {
			return c.list(e.At, "Adjustment of this day's total", "", e.Used.Decimal)
		}
		c.steps.add(e.step, e.Billed.Decimal)
	case EventsEnd:
		return c.close()
	}
	return nil
}

// referenceOf returns what the customer calls an item. The references that weir makes itself would mean nothing there.
func referenceOf(e *Event) string {
	switch {
	case e.SubjectKind == carry:
		return stepForCustomer(Step{Code: Carried, Quantity: e.Billed.Decimal}, e.Bill)
	case e.SubjectKind == ofWindow:
		return "Corrected usage"
	case e.Type == ReplacementEvent:
		return replacedIDs.ReplaceAllString(e.Reference, "")
	}
	return e.Reference
}

func goneWords(rows int64) string {
	if rows == 0 {
		return "Total of this day's events, whose details are no longer kept"
	}
	return "Total of " + units.Plural(rows, "event") + " of this day, whose details are no longer kept"
}

// addResult lists the figure of a meter whose events don't add up. For a level, that is the one that was accepted.
func (c *customerBill) addResult(e *Event) error {
	result := e.Used
	if c.bill.Level() {
		result = e.Billed
	}
	if result.Decimal.IsZero() {
		return nil
	}
	return c.list(time.Time{}, strings.TrimSuffix(resultOf(c.bill.Aggregate), "."), "", result.Decimal)
}

func (c *customerBill) list(at time.Time, reference, dimensions string, quantity decimal.Decimal) error {
	c.listed = c.listed.Add(quantity)
	return c.do(&CustomerLine{At: at, Reference: reference, Meter: c.bill.Meter, Dimensions: dimensions, Quantity: quantity})
}

// close lists the steps, and joins those that the customer reads as the same.
func (c *customerBill) close() error {
	steps := slices.Concat(c.book.stepsOfRawUsage(), c.steps)
	if invoice := c.bill.Invoice; invoice != nil {
		steps.add(Unexplained, invoice.Quantity.Sub(steps.after(c.listed)))
	}
	var order []string
	sums := shares{}
	for _, s := range steps.worded(c.bill.Provider) {
		words := stepForCustomer(s, c.bill)
		if !slices.Contains(order, words) {
			order = append(order, words)
		}
		sums.add(words, s.Quantity)
	}
	for _, words := range order {
		if sums[words].IsZero() {
			continue
		}
		if err := c.list(time.Time{}, words, "", sums[words]); err != nil {
			return err
		}
	}
	return nil
}

// stepsOfRawUsage leads from the book's raw usage to what the provider has accepted of it. A level needs no such steps.
func (b *book) stepsOfRawUsage() Steps {
	if b.levelled() {
		return nil
	}
	raw := *b
	raw.items = slices.DeleteFunc(slices.Clone(b.items), func(i *items) bool { return i.kind != ofWindow })
	return raw.tally().Steps
}

// stepForCustomer says what a step means for the bill, and nothing of how weir works.
func stepForCustomer(s Step, b *Bill) string {
	switch s.Code {
	case Free:
		return "Free of charge"
	case WrittenOff:
		return "Waived"
	case Unsent, Held, Quarantined, Rejected, Uncertain, Abandoned, Cancelled, Late, Missing:
		return unbilledWords(s.Quantity, b)
	case Carried:
		if s.Quantity.IsNegative() {
			return "Credit for an earlier period"
		}
		return "Usage carried over from an earlier period"
	case Corrected:
		return "Correction"
	case EarlierPrice:
		return "Billed at the earlier price"
	case Divided:
		return "Conversion to the packages in which the invoice counts"
	case Boundary:
		return "Usage of the minute in which the billing period changes"
	case Removed:
		return "Total of events whose details are no longer kept"
	case BelowZero:
		return "A total below zero is billed as zero"
	case Rounded:
		return "Rounding"
	}
	return "Other adjustment"
}

func unbilledWords(quantity decimal.Decimal, b *Bill) string {
	when := "so far"
	if b.Invoice != nil {
		when = "on this invoice"
	}
	if quantity.IsPositive() {
		return "Reduction that is not applied " + when
	}
	return "Usage that is not billed " + when
}
