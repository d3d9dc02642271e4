package prospect

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// AsOf says in a sentence how old weir's knowledge of the subscriptions is. all must not be empty.
func AsOf(all []Prospect, now time.Time) string {
	read := slices.MinFunc(all, func(a, b Prospect) int { return a.ReadAt.Compare(b.ReadAt) }).ReadAt
	if read.IsZero() {
		return "weir hasn't followed the subscriptions so far, so it may not know of a change."
	}
	return fmt.Sprintf("weir last read the subscriptions %s ago.", units.Age(max(now.Sub(read), 0)))
}

// WhyUninvoiced says why usage that AwaitsLastInvoice may not be billed.
func (p Prospect) WhyUninvoiced() string {
	return fmt.Sprintf("The subscription of %s had ended by %s, and weir has seen no last invoice. If it was cancelled "+
		"without one, nothing bills this usage.", p.Customer, moment(p.Ended))
}

// Step says what a person can do about usage that is Unbilled or Unseen, or has a Gap.
func (p Prospect) Step() string {
	subscribe := fmt.Sprintf("subscribe %s to a price for %s, and backdate the subscription.", p.Customer, p.Meter)
	switch {
	case p.Unsubscribed:
		return "If the customer should pay for this usage, " + subscribe + " Otherwise stop recording its usage."
	case p.Gap == nil:
		return "If the customer should pay and has no subscription yet, " + subscribe
	}
	switch p.Gap.Cause {
	case settle.Unsubscribed, settle.NoSubscription:
		return "If the customer should pay for this usage, " + subscribe
	case settle.Uninvoiced:
		return "If the customer owes this usage, bill it by hand, unless somebody has done so. In future, cancel with a last invoice."
	case settle.Trial, settle.Pause:
		return "Such usage is free. If the customer should pay for it, bill it by hand."
	}
	return fmt.Sprintf("If the customer should pay for such usage, add a price for %s to the subscription of %s.", p.Meter, p.Customer)
}
