package cutover

import "github.com/weir-relay/weir/internal/core/problem"

// The problems of changing who reports a meter.
var (
	EdgesChanged = problem.Declare(problem.Kind{Code: "cutover.edges_changed", Severity: problem.Ticket,
		Title: "The reporter changes within a billing period",
		Cause: "A tenant's edges were changed after the cutover."})
	LateUsage = problem.Declare(problem.Kind{Code: "cutover.late_usage", Severity: problem.Warning,
		Title: "Usage arrived too late for the old job",
		Cause: "It is dated before the cutover, and was recorded after it."})
	InShadow = problem.Declare(problem.Kind{Code: "cutover.shadow", Severity: problem.Note,
		Title: "A meter is in shadow mode", Cause: "weir counts it, and leaves billing to another job."})
	ShadowDiffers = problem.Declare(problem.Kind{Code: "cutover.shadow_differs", Severity: problem.Ticket,
		Title: "A meter in shadow mode differs", Cause: "weir's count isn't what the other job has reported."})
	Unwatched = problem.Declare(problem.Kind{Code: "cutover.unwatched", Severity: problem.Note,
		Title: "Other reporters aren't watched yet",
		Cause: "No relay has compared the meter with the provider's sums."})
	TwoReporters = problem.Declare(problem.Kind{Code: "cutover.two_reporters", Severity: problem.Page,
		Title: "Customers pay twice", Cause: "Another job still reports a meter after its cutover."})
	DatabasesDiffer = problem.Declare(problem.Kind{Code: "cutover.databases_differ", Severity: problem.Page,
		Title: "Databases have different cutovers", Cause: "A cutover hasn't reached all databases."})
	WatchFails = problem.Declare(problem.Kind{Code: "cutover.failing", Severity: problem.Ticket,
		Title: "Other reporters can't be watched", Cause: "The provider's sums can't be read."})
	WatchOverdue = problem.Declare(problem.Kind{Code: "cutover.overdue", Severity: problem.Ticket,
		Title: "Other reporters are no longer watched", Cause: "No relay reconciles the lane."})
	Sampled = problem.Declare(problem.Kind{Code: "cutover.sampled", Severity: problem.Note,
		Title: "Other reporters are watched by samples",
		Cause: "The read allowance doesn't cover all customers in one round."})
)
