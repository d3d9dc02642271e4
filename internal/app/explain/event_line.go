package explain

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Account is where usage is billed. Its Meter is the provider's.
type Account struct{ Lane, Mode, Customer, Meter string }

// Line is the line of a final invoice for the time of one event.
type Line struct {
	Invoice string // "" if weir has stored none; then only Formula is set
	Period  string // in words
	End     time.Time
	Missed  bool            // the event came too late for it
	Lacks   decimal.Decimal // of all usage of its period
	// Formula is that of the line's meter, or else that of the account's latest line. It is "" if neither is known.
	Formula ledger.Formula
}

// LineOf returns the line for an account's usage at a time. db keeps the invoice lines, and aliases says that the lane's
// customers may have several names. The provider can't have got the usage before reached, which may be nil.
func LineOf(ctx context.Context, db fetch.DB, a Account, aliases bool, at time.Time, reached *time.Time) (Line, error) {
	aliased := []string{}
	if aliases {
		aliased = append(aliased, a.Lane)
	}
	lines, err := fetch.Collect(fetch.Rows(ctx, db, "read invoice lines", linesOfCustomersSQL, []string{a.Customer}, aliased), scanLine)
	var latest ledger.Formula
	for _, l := range lines {
		its := l.account
		named := its.customer == a.Customer || slices.Contains(l.Aliases, a.Customer)
		if !named || its.lane != a.Lane || its.mode != a.Mode || its.meter != a.Meter {
			continue
		}
		latest = cmp.Or(latest, l.Facts.Formula)
		if s := l.span(); l.bills() && s.has(at) {
			return Line{
				Invoice: l.Invoice, Period: between(s.From, s.To), End: s.To, Missed: l.missedBy(reached), Lacks: l.Lacks,
				Formula: l.Facts.Formula,
			}, err
		}
	}
	return Line{Formula: latest}, err
}

// Dimensions writes a JSON object as a report does, without the values of the keys in hide.
func Dimensions(object string, hide []string) string { return pairs(object, hide) }
