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
	Late:        "accepted after the invoice was closed",
	JustBefore:  "accepted just before the invoice was closed, and perhaps not processed in time",
	DuringGrace: "accepted after the period's end, when the invoice took no more usage, as after a price change or a cancellation",
	Unsent:      "still unsent",
	Quarantined: "quarantined",
	Rejected:    "rejected",
	Uncertain:   "uncertain",
	Abandoned:   "abandoned, but may have been counted",
	AtStart:     "used in the period's first minute, so it may be on the previous invoice",
	AtEnd:       "used in the minute in which the period ends, so it may be on this invoice or the next",
	SameSecond: "because several levels were sent for the same second, and the provider billed an earlier one instead " +
		"of the latest",
	MoreAtProvider: "because the invoice bills more than this lane sent, perhaps from another sender, " +
		"a duplicate event or an edit of the invoice",
	LessAtProvider: "accepted in time, but missing from the invoice, perhaps because it was dropped, cancelled, edited out, " +
		"or used before a price change",
	AcrossBound: "possibly billed wrongly, because weir counted that usage by other billing periods than the invoice has",
	Swallowed: "not credited to the customer, because corrections exceed the line's usage, " +
		"and the provider never bills less than 0",
	Regenerated: "carried forward from an invoice that was then regenerated, so it is billed twice",
	correctedMax: "taken off a peak by a correction, but at another price than the peak was billed at: correct the " +
		"invoice by hand",
	customerGone:  "refused, since the customer was deleted",
	onDraft:       "on an invoice that remains a draft",
	onVoid:        "on an invoice that is void, or that was given up because payment collection is paused",
	lostCredit:    "carried as a credit to a billing period that no invoice bills",
	tooOld:        "too old for the provider to accept with its original timestamp",
	meterReplaced: "accepted after the meter of the line's price was deactivated: check that the subscription has a price on the new meter",
	unexplained: "unexplained on a line that weir can't compare exactly: check the period's invoices, " +
		"and if they show this difference too, correct the bill by hand",
	noPrice:        "on no invoice, since the subscription had no price for it",
	noSubscription: "on no invoice, since the customer had no subscription",
	unmatched:      "recorded as a correction, but on no invoice",
	Held:           "not sent yet, since weir holds that raw usage back, or its events exceed max_value",
	MissedLevel:    "because weir never sent the level for this line, having learnt too late of its billing period or of a change",
	SharedLevel:    "because several databases or meters each sent a level, and the provider bills only the latest one",
	NoLine: "on no invoice, as after a price change in classic billing mode, a removed subscription item, " +
		"or a cancellation without a last invoice",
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
