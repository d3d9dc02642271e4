package explain

import (
	"strings"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
)

// place is where a bill shows a cause that the comparison of invoices has stored.
type place int

const (
	// inNote is a note under the figures. The steps add up without the cause, or no line of an invoice can have it.
	inNote place = iota
	// afterSent is a step from what the provider has accepted to the line.
	afterSent
	// beforeSent is a step from what was used to what the provider has accepted. The items and windows give its
	// quantity, since they may have changed since the comparison.
	beforeSent
)

// showing says how a bill shows a cause.
type showing struct {
	place  place
	step   Code
	quoted bool // the step takes the cause's reason instead of its own
}

// showings has every verdict.Code. One that only a later release knows becomes a note.
var showings = map[verdict.Code]showing{
	verdict.Late:           {place: afterSent, step: Late},
	verdict.JustBefore:     {place: afterSent, step: Late},
	verdict.DuringGrace:    {place: afterSent, step: Late},
	verdict.Abandoned:      {place: afterSent, step: Arrived},
	verdict.AtStart:        {place: afterSent, step: Boundary},
	verdict.AtEnd:          {place: afterSent, step: Boundary},
	verdict.SameSecond:     {place: afterSent, step: SameSecond},
	verdict.MoreAtProvider: {place: afterSent, step: SomebodyElse},
	verdict.LessAtProvider: {place: afterSent, step: Missing},
	verdict.OldReporter:    {place: afterSent, step: OldDifference},
	"meter_replaced":       {place: afterSent, step: Missing, quoted: true},
	verdict.Regenerated:    {place: afterSent, step: Carried, quoted: true},
	"void":                 {place: afterSent, step: Carried, quoted: true},

	verdict.Unsent:      {place: beforeSent, step: Unsent},
	verdict.Held:        {place: beforeSent, step: Held},
	verdict.Quarantined: {place: beforeSent, step: Quarantined},
	verdict.Rejected:    {place: beforeSent, step: Rejected},
	verdict.Uncertain:   {place: beforeSent, step: Uncertain},
	"expired":           {place: beforeSent, step: Abandoned},
	"customer_deleted":  {place: beforeSent, step: Abandoned},
	verdict.MissedLevel: {place: beforeSent, step: MissedLevel},
	verdict.SharedLevel: {place: beforeSent, step: SharedLevel},

	verdict.Swallowed:   {place: inNote},
	verdict.AcrossBound: {place: inNote},
	"billed_twice":      {place: inNote},
	"corrected_max":     {place: inNote},
	"unexplained":       {place: inNote},

	// Only usage without a line has these.
	verdict.NoLine:    {place: inNote},
	"draft":           {place: inNote},
	"credit":          {place: inNote},
	"no_price":        {place: inNote},
	"no_subscription": {place: inNote},
	"unmatched":       {place: inNote},
}

// addCause adds the step of a cause.
func (s *Steps) addCause(c verdict.Cause) {
	shown := showings[c.Code]
	if shown.quoted {
		s.addFor(shown.step, c.Why, c.Quantity)
	} else {
		s.add(shown.step, c.Quantity)
	}
}

// because returns a cause's reason as it continues a sentence that ends with the quantity.
func because(c verdict.Cause) string {
	if strings.HasPrefix(c.Why, "because ") {
		return ", " + c.Why
	}
	return ". That amount was " + c.Why
}

// isNoted reports whether only a note can show a cause.
func isNoted(c verdict.Cause) bool { return showings[c.Code].place == inNote }
