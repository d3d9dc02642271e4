package invoice

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// Report is the result of a comparison.
type Report struct {
	Lines    []Result `json:"lines"`
	Requests int      `json:"requests"`
	// Unreadable counts the items that name no customer and that the lane can't read. They count for no line.
	Unreadable int `json:"unreadable_items"`
	// Unlined is the usage without a line that waits for a person, as relays have found it. Recall sets it.
	Unlined []Stored `json:"unlined,omitempty"`
	// Excused is the usage without a line that isn't compared, as in a trial. Recall sets it.
	Excused []Stored `json:"excused,omitempty"`
	// Incomplete is why something that was asked for wasn't read from the provider, or "".
	Incomplete string `json:"incomplete,omitempty"`
}

// Count returns the number of lines with a status.
func (r *Report) Count(s Status) (n int) {
	for i := range r.Lines {
		if r.Lines[i].Status == s {
			n++
		}
	}
	return n
}

// Open returns the number of differences that wait for a person.
func (r *Report) Open() (n int) {
	for i := range r.Unlined {
		if !r.Unlined[i].Settling {
			n++
		}
	}
	for i := range r.Lines {
		if r.Lines[i].flawed() && !r.Lines[i].Settled && !r.Lines[i].Settling {
			n++
		}
	}
	return n
}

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
	Line
	Meter      string              `json:"meter,omitempty"` // event name
	Status     Status              `json:"status"`
	Expected   decimal.NullDecimal `json:"expected"`      // null if the line isn't compared
	Difference decimal.NullDecimal `json:"difference"`    // invoiced minus expected; null unless it differs
	Why        string              `json:"why,omitempty"` // it isn't compared
	Causes     []Cause             `json:"causes,omitempty"`
	// Settled means that the difference was carried forward or written off. Recall sets it.
	Settled bool `json:"settled,omitempty"`
	// Settling means that the standing policy is about to settle it. Recall and List set it.
	Settling bool `json:"settling,omitempty"`

	facts     facts
	before    int  // items of the invoice's period that are earlier than the line's
	forgotten bool // retention may have removed its items
	foreign   bool // the lane has no usage for it
	decided   bool // something about it; only Config.load sets it
	unstored  bool // it wasn't among the stored recent lines; only round.compare sets it

	model      *ledger.Entry   // see facts.Model
	source     string          // the label of a database that has usage for it
	spread     bool            // others have some too
	carried    decimal.Decimal // by the items of all databases
	carryCount int             // the number of the latest carry among them
	carryOpen  bool            // one of them isn't accepted

	exactStart time.Time // no later item can be on the line before it; zero if that is unknown

	carriedShares shares // the same items, negative
}

func (r *Result) hasCause(code Code) bool {
	return slices.ContainsFunc(r.Causes, func(c Cause) bool { return c.Code == code })
}

// revoked reports whether the line's invoice no longer bills anything.
func (l *Line) revoked() bool { return l.Void || l.ReplacedBy != "" }

// billsNothing reports whether the line's invoice is void without a replacement, or was never meant to be paid.
func (l *Line) billsNothing() bool { return l.Void || l.Forgiven }

// lacksTimely reports whether the line lacks usage that the provider had accepted in time.
func (r *Result) lacksTimely() bool { return r.hasCause(LessAtProvider) }

// flawed reports whether the line differs, or is in doubt.
func (r *Result) flawed() bool { return r.Status == Differs || len(r.Causes) > 0 }

// excuse takes back the verdict of a line whose difference proves nothing.
func (r *Result) excuse(why string) {
	r.Status = NotCompared
	r.Why = why
	r.Causes = nil
	r.Expected = decimal.NullDecimal{}
	r.Difference = decimal.NullDecimal{}
}

// Cause is a part of a difference.
type Cause struct {
	Code     Code            `json:"code"`
	Quantity decimal.Decimal `json:"quantity"`           // negative if the line lacks it
	Possible bool            `json:"possible,omitempty"` // it may account for any part of Quantity, or for none
	Items    int             `json:"items,omitempty"`
	Examples []int64         `json:"examples,omitempty"` // the ids of a few of them
	// Databases has the label of each example's database, if there are several.
	Databases []string `json:"databases,omitempty"`
	Why       string   `json:"why"`

	group  group  // of its items
	shares shares // of those that can be carried
}

// maxExamples is how many items a cause names.
const maxExamples = 5

// add counts an item, and names it if it is among those with the lowest ids.
func (c *Cause) add(it *ledger.Entry) {
	c.Items++
	i := sort.Search(len(c.Examples), func(i int) bool {
		return cmp.Or(cmp.Compare(c.Examples[i], it.ID), cmp.Compare(c.DatabaseOf(i), it.Database)) >= 0
	})
	if i < len(c.Examples) && c.Examples[i] == it.ID && c.DatabaseOf(i) == it.Database { // merged items share an id
		return
	}
	c.Examples = slices.Insert(c.Examples, i, it.ID)
	c.Examples = c.Examples[:min(len(c.Examples), maxExamples)]
	if it.Database != "" {
		c.Databases = slices.Insert(c.Databases, i, it.Database)[:len(c.Examples)]
	}
}

// DatabaseOf returns the label of the database that has an example, or "" if there is only one.
func (c Cause) DatabaseOf(example int) string {
	if example >= len(c.Databases) {
		return ""
	}
	return c.Databases[example]
}

// Code names a cause.
type Code string

// The causes.
const (
	Late           Code = "late"
	JustBefore     Code = "just_before"
	DuringGrace    Code = "during_grace"
	Unsent         Code = "unsent"
	Quarantined    Code = "quarantined"
	Rejected       Code = "rejected"
	Uncertain      Code = "uncertain"
	Abandoned      Code = "abandoned"
	AtStart        Code = "at_start"
	AtEnd          Code = "at_end"
	SameSecond     Code = "same_second"
	MoreAtProvider Code = "more_at_provider"
	LessAtProvider Code = "less_at_provider"
	Held           Code = ledger.Held
	MissedLevel    Code = "missed_level"
	SharedLevel    Code = "shared_level"
	NoLine         Code = "no_line"
	AcrossBound    Code = "across_bound"
	Swallowed      Code = "swallowed"
	Regenerated    Code = "regenerated"

	correctedMax   Code = "corrected_max"
	customerGone   Code = "customer_deleted"
	billedTwice    Code = "billed_twice"
	onDraft        Code = "draft"
	onVoid         Code = "void"
	lostCredit     Code = "credit"
	tooOld         Code = "expired"
	meterReplaced  Code = "meter_replaced"
	unexplained    Code = "unexplained"
	noPrice        Code = "no_price"
	noSubscription Code = "no_subscription"
)

var meanings = map[Code]string{
	Late:           "accepted after the invoice was fixed",
	JustBefore:     "accepted just before the invoice was fixed, and perhaps not processed in time",
	DuringGrace:    "accepted after the period's end, when the invoice took no more usage, as after a price change or a cancellation",
	Unsent:         "still unsent",
	Quarantined:    "quarantined",
	Rejected:       "rejected",
	Uncertain:      "uncertain",
	Abandoned:      "abandoned, but may have been counted",
	AtStart:        "in the period's first minute, so it may be on the previous invoice",
	AtEnd:          "in the minute in which the period ends, so it may be on this invoice or the next",
	SameSecond:     "several levels have the same second, and the provider took an earlier one",
	MoreAtProvider: "the invoice has more than this lane sent: another sender, a repeat or an edit",
	LessAtProvider: "accepted in time, but not on the line: dropped, cancelled, edited, or used before a price change",
	AcrossBound:    "counted across the bound of a period, so the line may be too low or too high",
	Swallowed:      "of a correction exceeds the line's usage, and the provider bills no less than 0",
	Regenerated:    "carried forward from an invoice that was then regenerated, so it is billed twice",
	correctedMax:   "of a maximum that was lowered, but billed at one price and corrected at another: correct the invoice by hand",
	customerGone:   "refused, since the customer was deleted",
	onDraft:        "on an invoice that remains a draft",
	onVoid:         "of an invoice that is void, or that paused collection has given up",
	lostCredit:     "a credit that was carried to a line which no invoice bills",
	tooOld:         "too old for the provider to take it with its own time",
	meterReplaced:  "accepted after the meter of the line's price was deactivated: check that the subscription has a price on the new meter",
	unexplained:    "on a line that can't be compared exactly: if the amounts of its period's invoices show the same, correct the bill by hand",
	noPrice:        "on no line, since the subscription had no price for it",
	noSubscription: "on no line, since the customer had no subscription",
	Held:           "in windows that are held, and have no item yet",
	MissedLevel:    "the line's level was never sent, since weir learnt of its period or of a change too late",
	SharedLevel:    "several databases or meters have sent their levels, and the provider keeps only the latest",
	NoLine:         "on no line, as after a price change in classic mode, a removed item, or a cancellation without a last invoice",
}

func customersOf(lines []Result) []string {
	var customers []string
	for i := range lines {
		customers = append(customers, lines[i].Customer)
	}
	return ledger.Names(customers)
}

// namesOf returns all names by which items may mean the lines' customers.
func namesOf(lines []Result) []string {
	var names []string
	for i := range lines {
		names = append(names, lines[i].names()...)
	}
	return ledger.Names(names)
}

// part tells the lines of an invoice apart, or a customer's usage without a line.
func (r *Result) part() string {
	if r.Invoice == "" {
		return r.Item
	}
	return fmt.Sprintf("%s/%s/%d/%d", r.Item, r.Price, cmp.Or(r.facts.Line.Start, r.Start).Unix(), r.End.Unix())
}

// key tells the lines of all invoices apart.
func (r *Result) key() string { return r.Invoice + "/" + r.part() }

// lacks returns how much usage a line lacks. Causes are exact where the line has lost its fraction.
func (r *Result) lacks() (sum decimal.Decimal) {
	if r.revoked() { // so whatever was carried is too much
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

// missed has the causes whose usage the provider has accepted, and bills nowhere. Usage of any other cause may still be
// sent with another time, or is on a neighbouring invoice.
var missed = []Code{Late, JustBefore, DuringGrace, LessAtProvider, NoLine, tooOld, onVoid, lostCredit, meterReplaced}

// group is a reason for which items may be on a line although weir doesn't count them, or the reverse. The zero value
// is no such reason.
type group struct {
	code  Code
	sure  bool // the items can't be on the line
	draft bool // JustBefore refers to the draft
}

// Cost is money before tax, in the currency's smallest unit.
type Cost struct {
	Amount   decimal.Decimal `json:"amount"`
	Currency string          `json:"currency"` // with its unit, as in "cents (USD)"; "" if the cost is unknown
}

func (c Cost) String() string {
	if c.Currency == "" {
		return "unknown"
	}
	return settle.Money(c).String()
}
