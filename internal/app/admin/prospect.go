package admin

import (
	"fmt"

	"github.com/weir-relay/weir/internal/base/units"
)

// Caveat returns what the checks have found against the action's purpose, as the end of a headline such as "This would
// requeue 2 items". It is "" if nothing is known to stand in the way. Only then may the headline promise a bill.
func (p *Preview) Caveat() string {
	late := map[Lateness]string{
		AllLate: "the invoice is closed", TooLate: "the invoice is closed", SomeLate: "an invoice is closed",
		AllUnsubscribed: "the subscription has ended", SomeUnsubscribed: "a subscription has ended",
	}[p.Late]
	var again string
	switch {
	case p.Again == 0:
	case p.Again < p.Ready:
		again = fmt.Sprintf("%s of them", units.Thousands(fmt.Sprint(p.Again)))
	case p.Again == 1:
		again = "it"
	default:
		again = "they"
	}
	switch {
	case again != "" && late != "":
		return ", but " + again + " would be quarantined again, and " + late
	case again != "":
		return ", but " + again + " would be quarantined again"
	case p.Late == AllLate:
		return ", but bill nothing yet: " + late
	case p.Late == SomeLate:
		return ", but not bill all of it yet: " + late
	case p.Late == TooLate, p.Late == AllUnsubscribed:
		return ", but bill nothing: " + late
	case p.Late == SomeUnsubscribed:
		return ", but not bill all of it: " + late
	}
	return ""
}

// Condition returns what the checks couldn't find out, as the end of a promise to bill, or "".
func (p *Preview) Condition() string {
	late := map[Lateness]string{MaybeLate: "the invoice is still open", MaybeUnsubscribed: "the subscription goes on"}[p.Late]
	switch {
	case p.Unchecked > 0 && late != "":
		return ", if the cause is gone and " + late
	case p.Unchecked > 0:
		return ", if the cause is gone"
	case late != "":
		return ", if " + late
	}
	return ""
}
