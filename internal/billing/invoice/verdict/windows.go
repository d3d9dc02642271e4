package verdict

import (
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Finding is something that a tenant's windows show about a line. Each method that takes findings says what their
// time, flag and amount mean.
type Finding struct {
	Line     *Tally
	Database string
	Tenant   string
	Meter    string // weir's
	At       time.Time
	Flag     bool
	Amount   decimal.Decimal
}

// Levels returns the tallies whose level comes from the windows.
func (s *Sheet) Levels() []*Tally {
	return s.without(func(t *Tally) bool { return t.formula != ledger.Last || t.byHand })
}

// AddLevels adds a line's level to its tally if no item has it. A finding has a tenant's level in one database, and
// the time of its latest usage there.
func (s *Sheet) AddLevels(found []Finding) {
	// A tenant who has moved has a level in several databases. The one with the latest usage holds.
	slices.SortStableFunc(found, func(a, b Finding) int { return b.At.Compare(a.At) })
	levels := map[*Tally]decimal.Decimal{}
	senders := map[*Tally][][2]string{} // databases and meters
	changed := map[*Tally]time.Time{}   // when each got its level
	seen := map[Finding]bool{}
	for _, f := range found {
		if of := (Finding{Line: f.Line, Tenant: f.Tenant, Meter: f.Meter}); !seen[of] {
			seen[of] = true
			levels[f.Line] = levels[f.Line].Add(f.Amount)
			senders[f.Line] = append(senders[f.Line], [2]string{f.Database, f.Meter})
			changed[f.Line] = ledger.Later(changed[f.Line], f.At, f.Line.Start)
		}
	}
	for t, level := range levels {
		cause := MissedLevel
		if len(slices.Compact(senders[t])) > 1 {
			cause = SharedLevel
		}
		if !t.usage(nil).Equal(decimal.Max(level, decimal.Zero)) {
			t.addLacking(cause, level)
			t.times[group{code: cause, sure: true}] = feeds.Span{}.Including(changed[t])
		}
	}
}

// Sums returns the tallies of the meters that add up their events' values.
func (s *Sheet) Sums() []*Tally {
	return s.without(func(t *Tally) bool { return t.formula != ledger.Sum })
}

// MoveSurpluses takes what the items before a change of price have beyond a lowered maximum from the tally of the old
// price, and adds it to that of the new one. A finding's flag says that its line begins at that change.
func (s *Sheet) MoveSurpluses(found []Finding) {
	for _, f := range found {
		if !f.Flag {
			f.Amount = f.Amount.Neg()
		} else if f.Amount.IsNegative() {
			f.Line.Facts.Misdated = f.Line.Facts.Misdated.Add(f.Amount)
		}
		f.Line.addLacking(correctedMax, f.Amount)
	}
}

// checkBothInvoices has a condition, since relays may yet divide the window or write the amount off.
const checkBothInvoices = ". If weir status reports this line, check the invoices around that time, correct the bill by hand " +
	"if needed, and record that with weir invoices write-off"

// DoubtBounds takes back the verdict of equal lines whose windows don't fit their bounds, and adds a note to those that
// differ. A flagged finding has the amount that was counted across the bound at its time. Any other has the time at
// which weir began a period within the line's. A finding has a meter only if its window is about to be divided.
func (s *Sheet) DoubtBounds(found []Finding, ask AskTerms) {
	noted := map[*Tally]bool{}
	for _, f := range found {
		f.Line.Facts.Dividing = f.Line.Facts.Dividing || f.Meter != ""
		// A declined update divides a period at one price, so either line may have the usage.
		if noted[f.Line] || f.Line.Facts.Follows == (EarlierLine{End: f.At.UTC(), Price: f.Line.Price, Void: true}) {
			continue
		}
		noted[f.Line] = true
		at := f.At
		total := f.Amount
		why := "weir began a new billing period at " + at.UTC().Format(time.RFC3339) +
			", in the middle of this line's period, so a peak or unique keys may be billed twice"
		if f.Flag {
			why = fmt.Sprintf("weir learnt too late of the billing period's boundary at %s, so %s units may be on "+
				"the wrong invoice", at.UTC().Format(time.RFC3339), total)
		}
		switch l := f.Line; l.Status {
		case Equal:
			if terms, _ := l.terms(ask); !terms.Trial { // the comparison notes the error
				l.doubt(AcrossBound, total, why+checkBothInvoices)
			}
		case Differs:
			l.Notes = append(l.Notes, why)
			l.Facts.Crossed = true
		}
	}
}

// doubt takes back the verdict of a line that equals the items, since it may still be wrong by up to an amount. It then
// waits for a person, as one that differs does.
func (r *Result) doubt(code Code, amount decimal.Decimal, why string) {
	r.Status = NotCompared
	r.Why = "the line matches what weir sent, but " + why
	r.Causes = []Cause{{Code: code, Quantity: amount.Neg(), Possible: true, Why: meanings[code]}}
}
