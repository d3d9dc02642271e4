package invoices

import (
	"fmt"
	"strings"
	"time"
)

// outcome is a line by the model, at the provider, and in weir's report.
type outcome struct {
	*line
	owed    quantity
	blurred bool // see plan.blurred
	floats  bool // no run came in time to repeat its period's level, which may so be on the line of either price or customer
	billed  *billed
	report  *reported // nil if weir says nothing
	carried quantity  // forward, from this line
	listed  quantity  // as unsettled, before anybody has asked for a comparison
}

// misleads reports whether Stripe hides which usage a line bills: it shows no price, or more than the price's time.
func (o outcome) misleads() bool {
	return o.billed.meter == "" || o.billed.start.Before(o.start.Truncate(time.Minute))
}

func (o outcome) reports() bool { return o.report != nil && o.report.Status != "equal" }

// hides reports whether the line differs from the model, and weir could say so but doesn't.
func (o outcome) hides() bool { return o.billed.quantity != o.owed && !o.misleads() && !o.reports() }

// reported is what weir invoices says about a line.
type reported struct {
	Invoice, Customer, Meter string
	End                      time.Time `json:"period_end"`
	Status, Why              string
	Difference               quantity
	Amount                   quantity // that is unsettled
	Causes                   []struct{ Code string }
	Notes                    []string
}

// doubts reports whether weir says that a window has usage of both sides of a bound.
func (r *reported) doubts() bool {
	return r != nil && strings.Contains(fmt.Sprint(r.Why, r.Notes), "learnt too late of the billing period's boundary")
}

// listedAgainst returns the difference that the list of late usage must make up for. A line that weir doesn't compare has
// none of its own. If weir lists it all the same, the amount must be what the model says that it lacks.
func (o outcome) listedAgainst() quantity {
	for _, cause := range o.report.Causes {
		if cause.Code == "unexplained" {
			return o.billed.quantity - o.owed
		}
	}
	return o.report.Difference
}

func (r *reported) String() string {
	if r == nil {
		return "nothing"
	}
	return fmt.Sprintf("%s %v %v %s %q", r.Status, r.Difference, r.Causes, r.Why, r.Notes)
}

// What can be wrong with a line.
const (
	wrongBill   = "wrong bill"
	wrongReport = "wrong report"
	wrongCarry  = "wrong carry"
	wrongList   = "wrong list of late usage"

	wrongExplanation = "wrong explanation"
	wrongItem        = "wrong item"
	wrongReporter    = "wrong reporter"
	wrongSoFar       = "wrong usage so far"
	wrongThreshold   = "wrong threshold"
)

// bill is what weir explain says about a line.
type bill struct {
	Meter   string
	To      time.Time
	Summary string
	Steps   []struct{ Code string }
	Invoice struct {
		ID       string
		Quantity quantity
		Steps    []struct{ Code string }
	}
}
