package reconcile

import "github.com/weir-relay/weir/internal/core/problem"

// The problems of verification that falls behind.
var (
	Unmapped = problem.Topic{Check: "verification"}.Declare(problem.Kind{Code: "unverified.unmapped", Severity: problem.Ticket,
		Title: "Accepted items can't be confirmed",
		Cause: "Their lane's mapping doesn't cover their version or feature."})
	InvoicesBehind = problem.Topic{Check: "verification"}.Declare(problem.Kind{Code: "unverified.invoices_behind", Severity: problem.Ticket,
		Title: "Invoices aren't compared", Cause: "The comparison has been incomplete for a day."})
	SumsBehind = problem.Topic{Check: "verification"}.Declare(problem.Kind{Code: "unverified.sums_behind", Severity: problem.Ticket,
		Title: "Hourly sums don't keep up",
		Cause: "No invoices are compared, and the read allowance doesn't cover all hours."})
	ConfirmationBehind = problem.Topic{Check: "verification"}.Declare(problem.Kind{Code: "unverified.confirmation_behind", Severity: problem.Ticket,
		Title: "Invoiced items aren't confirmed",
		Cause: "Relays have left the items of finalized invoices for a day."})
	LaneRenamed = problem.Topic{Check: "health"}.Declare(problem.Kind{Code: "unchecked.lane_name", Severity: problem.Ticket,
		Title: "A lane seems to be renamed",
		Cause: "A lane has the account of one that the settings lack, whose items nobody verifies."})
)
