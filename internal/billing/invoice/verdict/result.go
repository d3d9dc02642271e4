package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Status is the result for a line.
type Status string

// The statuses.
const (
	Equal       Status = "equal"
	Differs     Status = "differs"
	NotCompared Status = "not_compared"
)

// Result is a line and weir's own number.
type Result struct {
	feeds.Line
	Meter      string              `json:"meter,omitempty"` // event name
	Status     Status              `json:"status"`
	Expected   decimal.NullDecimal `json:"expected"`      // null if the line isn't compared
	Difference decimal.NullDecimal `json:"difference"`    // invoiced minus expected; null unless it differs
	Why        string              `json:"why,omitempty"` // it isn't compared
	Causes     []Cause             `json:"causes,omitempty"`
	// Settled means that the difference was carried forward or written off. invoice.Recall sets it.
	Settled bool `json:"settled,omitempty"`
	// Settling means that the standing policy is about to settle it. invoice.Recall and store.List set it.
	Settling bool `json:"settling,omitempty"`

	// NONE OF THE OTHER FIELDS IS IN THE JSON, which is stored and shown. Facts have a column of their own.
	Facts          Facts           `json:"-"`
	EarlierItems   int             `json:"-"` // of the invoice's period, but earlier than the line's
	Forgotten      bool            `json:"-"` // retention may have removed its items
	Decided        bool            `json:"-"` // something about it; only store.Load sets it
	Unstored       bool            `json:"-"` // it wasn't among the stored recent lines; only a round sets it
	Model          *ledger.Entry   `json:"-"` // see Facts.Model
	CarriedByItems decimal.Decimal `json:"-"` // what the items of all databases have carried from it
	CarryCount     int             `json:"-"` // the number of the latest carry among them

	carryOpen     bool      // one of those items isn't accepted
	carriedShares shares    // the same items, negative
	foreign       bool      // the lane has no usage for it
	source        string    // the label of a database that has usage for it
	spread        bool      // others have some too
	exactStart    time.Time // no later item can be on the line before it; zero if that is unknown
}

// HasCause reports whether a part of the difference has a code.
func (r *Result) HasCause(code Code) bool {
	return slices.ContainsFunc(r.Causes, func(c Cause) bool { return c.Code == code })
}

// LacksTimely reports whether the line lacks usage that the provider had accepted in time.
func (r *Result) LacksTimely() bool { return r.HasCause(LessAtProvider) }

// Flawed reports whether the line differs, or is in doubt.
func (r *Result) Flawed() bool { return r.Status == Differs || len(r.Causes) > 0 }

// excuse takes back the verdict of a line whose difference proves nothing.
func (r *Result) excuse(why string) {
	r.Status = NotCompared
	r.Why = why
	r.Causes = nil
	r.Expected = decimal.NullDecimal{}
	r.Difference = decimal.NullDecimal{}
}

// CustomersOf returns the lines' customers, sorted, and each once.
func CustomersOf(lines []Result) []string {
	var customers []string
	for i := range lines {
		customers = append(customers, lines[i].Customer)
	}
	return ledger.Names(customers)
}

// NamesOf returns all names by which items may mean the lines' customers.
func NamesOf(lines []Result) []string {
	var names []string
	for i := range lines {
		names = append(names, lines[i].Names()...)
	}
	return ledger.Names(names)
}

// Part tells the lines of an invoice apart, or a customer's usage without a line.
func (r *Result) Part() string {
	if r.Invoice == "" {
		return r.Item
	}
	return fmt.Sprintf("%s/%s/%d/%d", r.Item, r.Price, cmp.Or(r.Facts.Line.Start, r.Start).Unix(), r.End.Unix())
}

// Key tells the lines of all invoices apart.
func (r *Result) Key() string { return r.Invoice + "/" + r.Part() }

// Shortfall returns how much usage a line lacks. Causes are exact where the line has lost its fraction.
func (r *Result) Shortfall() (sum decimal.Decimal) {
	if r.Revoked() { // so whatever was carried is too much
		return decimal.Zero
	}
	for _, c := range r.Causes {
		if c.Possible && r.Status == Differs {
			return r.Difference.Decimal.Neg()
		}
		sum = sum.Sub(c.Quantity)
	}
	if sum.IsZero() {
		return r.Difference.Decimal.Neg()
	}
	return sum
}

// HasFault reports whether a part of the difference needs a person, whatever the policy is.
func (r *Result) HasFault() bool {
	return slices.ContainsFunc(r.Causes, func(c Cause) bool { return !c.Code.IsFaultless() })
}

// Account names a customer's meter.
type Account struct{ Customer, Meter string }
