package settle

import (
	"slices"
	"time"
)

// Stripe advises to report usage again that a change of price has dropped, and an application may do so without weir.
// 9,000 are dropped, the application reports them again, and 500 more are used. A carry would make that 18,500.
//
// So no usage is carried while the provider has more than weir has sent. weir can't tell
// what the surplus is for, and its size doesn't matter. With a surplus of 1, 300 late units
// are written off if the policy allows, or else a person is asked.
//
// Relays keep looking for a surplus until a carry's line ends. If 300 late units are carried,
// and the application then reports them too, the carry is taken back. A surplus that comes
// after the last look is invoiced, and a person is asked: see Account.Unbalanced.

// EndedWithItsPrice reports whether the debt is usage that a change of price has dropped.
func (d *Debt) EndedWithItsPrice() bool { return d.Cause == Dropped || d.Cause == Unprorated }

// SurplusSince returns from when on a surplus speaks against carrying the debt. For dropped usage that is the change of
// price. For other debts it is all time that isn't invoiced, which includes that of a draft.
func (d *Debt) SurplusSince(open *Opening) time.Time {
	switch {
	case d.EndedWithItsPrice():
		return d.End
	case open.InvoicedUntil.IsZero():
		return open.Start
	default:
		return earlier(open.Start, open.InvoicedUntil)
	}
}

// mayBeReportedAgain reports whether there is such a surplus, or a carry was ever taken back for one. While the
// provider processes that reversal, its sum proves nothing.
func (d *Debt) mayBeReportedAgain() bool {
	return d.Findings.Surplus || slices.ContainsFunc(d.Decisions, func(made Decision) bool { return made.ReportedAgain })
}
