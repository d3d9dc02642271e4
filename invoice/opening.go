package invoice

import (
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// opening describes the coming lines that would bill usage of a meter at some time.
type opening struct {
	count       int
	nearBound   bool // the usage might miss one of them
	uncollected bool
	subscribed  bool        // a subscription has a price for the meter, and hasn't ended
	term        settle.Term // of the first line, until that time
}

func openLines(subscriptions []Subscription, meterID string, at time.Time) (o opening) {
	inside := false
	for _, s := range subscriptions {
		if !s.prices(meterID) || !s.Ended.IsZero() {
			continue
		}
		o.subscribed = true
		if s.Trial.has(at) || s.Pause.has(at) {
			continue
		}
		o.uncollected = o.uncollected || s.Uncollected
		for _, it := range s.Items {
			safe := Span{Start: it.Period.Start.Add(time.Minute), End: it.Period.End.Add(-time.Minute - lag)}
			switch {
			case it.MeterID != meterID:
			case !inside:
				o.count = 1
				inside = safe.has(at)
				start := ledger.Later(it.Period.Start, it.Added)
				o.term = settle.Term{Subscription: s.ID, Meter: meterID, Start: start, End: at, PeriodEnd: it.Period.End}
			case it.Period.has(at):
				o.count++
			}
		}
	}
	o.nearBound = !inside
	return o
}

// caution returns why only a person may carry a line's usage there, or "".
func (o opening) caution(from *Stored) string {
	switch {
	case from.facts.Line.Unbillable:
		return "the invoice is unbillable, so another system may have billed the usage"
	case o.uncollected:
		return "the subscription is unpaid or its collection is paused, so its next invoice may never be collected"
	case o.count > 1:
		return "several subscription items bill this meter now, and each may bill the usage"
	}
	return ""
}
