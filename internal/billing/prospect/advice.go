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
		return "weir hasn't read the subscriptions yet, so it may not know of a change."
	}
	return fmt.Sprintf("weir last read the subscriptions %s ago.", units.Age(max(now.Sub(read), 0)))
}

// Ending says what had Ended, as a sentence without its full stop.
func (p Prospect) Ending() string {
	if p.Removed {
		return fmt.Sprintf("The price for %s had been removed from the subscription of %s by %s", p.Meter, p.Customer, units.Time(p.Ended))
	}
	return fmt.Sprintf("The subscription of %s had ended by %s", p.Customer, units.Time(p.Ended))
}

// WhyChanged says why usage whose price has Changed may not be billed.
func (p Prospect) WhyChanged() string {
	change, effect := "replaced", "may have closed the billing of the period's earlier usage at that moment"
	if p.Removed {
		change = "removed"
	}
	if p.Drops {
		effect = "doesn't bill the usage from earlier in the period after such a change"
	}
	return fmt.Sprintf("The price of %s for %s was %s at %s, and the provider %s.", p.Customer, p.Meter, change, units.Time(p.Changed), effect)
}

// WhyUninvoiced says why usage that AwaitsLastInvoice may not be billed.
func (p Prospect) WhyUninvoiced() string {
	return p.Ending() + ", and weir has seen no final invoice. If the subscription was cancelled without one, nothing bills " +
		"this usage."
}

// Step says what a person can do about usage that is Unbilled or Unseen, or has a Gap.
func (p Prospect) Step() string {
	subscribe := fmt.Sprintf("subscribe %s to a price for %s, and backdate the subscription.", p.Customer, p.Meter)
	addPrice := fmt.Sprintf("If the customer should pay for such usage, add a price for %s to the subscription of %s.", p.Meter, p.Customer)
	switch {
	case p.Unsubscribed && p.Removed:
		return addPrice
	case p.Unsubscribed:
		return "If the customer should pay for this usage, " + subscribe + " Otherwise stop recording its usage."
	case p.Gap == nil:
		return "If the customer should pay and has no subscription yet, " + subscribe
	}
	switch p.Gap.Cause {
	case settle.Unsubscribed, settle.NoSubscription:
		return "If the customer should pay for this usage, " + subscribe
	case settle.Uninvoiced:
		return "If the customer owes this usage, bill it by hand, unless somebody has done so. " +
			"In future, cancel subscriptions with a final invoice."
	case settle.Trial, settle.Pause:
		return "Usage during a trial or a pause is free. If the customer should pay for it, bill it by hand."
	}
	return addPrice
}
