package verdict

import (
	"cmp"
	"slices"
	"sort"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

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
	BilledTwice    Code = "billed_twice"
	onDraft        Code = "draft"
	onVoid         Code = "void"
	lostCredit     Code = "credit"
	tooOld         Code = "expired"
	meterReplaced  Code = "meter_replaced"
	unexplained    Code = "unexplained"
	noPrice        Code = "no_price"
	noSubscription Code = "no_subscription"
	unmatched      Code = "unmatched"
)

// OldReporter is the cause of a difference that the items don't explain, in a line that another job has reported to.
const OldReporter Code = "old_reporter"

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
	unmatched:      "of a correction that is on no line",
	Held:           "in held windows or in events above max_value, which have no item yet",
	MissedLevel:    "the line's level was never sent, since weir learnt of its period or of a change too late",
	SharedLevel:    "several databases or meters have sent their levels, and the provider keeps only the latest",
	NoLine:         "on no line, as after a price change in classic mode, a removed item, or a cancellation without a last invoice",
}

// IsMissed reports whether the provider has accepted the cause's usage, and bills it nowhere. Usage of any other cause
// may still be sent with another time, or is on a neighbouring invoice.
func (c Code) IsMissed() bool {
	return slices.Contains([]Code{
		Late, JustBefore, DuringGrace, LessAtProvider, NoLine, tooOld, onVoid, lostCredit, meterReplaced,
	}, c)
}

// IsFaultless reports whether the cause arises because a line closes or is dropped while usage is under way.
func (c Code) IsFaultless() bool {
	return slices.Contains([]Code{
		Late, JustBefore, DuringGrace, NoLine, MissedLevel, AtStart, AtEnd, Unsent, Regenerated,
		customerGone, tooOld, onDraft, onVoid, lostCredit,
	}, c)
}

// IsStuck reports whether the cause's items wait for a person. They say nothing against the line's other usage.
func (c Code) IsStuck() bool {
	return slices.Contains([]Code{Quarantined, Rejected, Uncertain, Abandoned, Held}, c)
}

// group is a reason for which items may be on a line although weir doesn't count them, or the reverse. The zero value
// is no such reason.
type group struct {
	code  Code
	sure  bool // the items can't be on the line
	draft bool // JustBefore refers to the draft
}
