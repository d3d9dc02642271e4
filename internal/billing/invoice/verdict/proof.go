package verdict

import (
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// MayHave reports whether an item may have reached the provider before the line was fixed.
func (r *Result) MayHave(e *ledger.Entry) bool {
	return e != nil && e.State != machine.Rejected && !neverSent(e) && !fate(e, &r.Line).sure
}

// Shows reports whether the line may stand for some usage, whether or not it shows that divided.
func (r *Result) Shows(usage decimal.Decimal) bool {
	usage = r.Billable(usage)
	line := reading{Tally: &Tally{Result: r}, divided: r.DivideBy > 1}
	return line.matches(usage) || line.matches(line.scale(usage))
}

// Closed reports whether nothing is left to bill for a line that isn't unsettled: it is right, its difference was
// carried or written off, or its usage is free or in an invoice item.
func (r *Result) Closed() bool {
	if r.Invoice == "" {
		g := r.Gap()
		free := slices.Contains([]settle.Cause{settle.Trial, settle.Pause, settle.InItem}, g.Cause)
		return r.Flawed() || free || !g.Covered.IsZero()
	}
	trial := r.Why == freeTrial || r.Facts.Terms != nil && r.Facts.Terms.Trial
	return r.ReplacedBy == "" && (r.Status == Equal || r.Flawed() || trial)
}
