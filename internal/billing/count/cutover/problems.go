package cutover

import "github.com/weir-relay/weir/internal/delivery/problem"

// The problems of changing who reports a meter.
var (
	EdgesChanged = problem.Declare(problem.Kind{Code: "cutover.edges_changed", Severity: problem.Ticket,
		Title: "The reporter changes within a billing period"})
	LateUsage = problem.Declare(problem.Kind{Code: "cutover.late_usage", Severity: problem.Warning,
		Title: "Usage arrived too late for the old job"})
	InShadow = problem.Declare(problem.Kind{Code: "cutover.shadow", Severity: problem.Note,
		Title: "A meter is in shadow mode"})
	ShadowDiffers = problem.Declare(problem.Kind{Code: "cutover.shadow_differs", Severity: problem.Ticket,
		Title: "A meter in shadow mode differs"})
	Unwatched = problem.Declare(problem.Kind{Code: "cutover.unwatched", Severity: problem.Note,
		Title: "Other reporters aren't watched yet"})
	TwoReporters = problem.Declare(problem.Kind{Code: "cutover.two_reporters", Severity: problem.Page,
		Title: "Customers pay twice"})
	DatabasesDiffer = problem.Declare(problem.Kind{Code: "cutover.databases_differ", Severity: problem.Page,
		Title: "Databases have different cutovers"})
	WatchFails = problem.Declare(problem.Kind{Code: "cutover.failing", Severity: problem.Ticket,
		Title: "Other reporters can't be watched"})
	WatchOverdue = problem.Declare(problem.Kind{Code: "cutover.overdue", Severity: problem.Ticket,
		Title: "Other reporters are no longer watched"})
	Sampled = problem.Declare(problem.Kind{Code: "cutover.sampled", Severity: problem.Note,
		Title: "Other reporters are watched by samples"})
)
