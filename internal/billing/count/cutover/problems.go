package cutover

import "github.com/weir-relay/weir/internal/delivery/problem"

// The problems of changing who reports a meter.
var (
	EdgesChanged = problem.Declare(problem.Kind{Code: "cutover.edges_changed", Severity: problem.Ticket,
		Title: "Who reports a meter changes within a billing period"})
	LateUsage = problem.Declare(problem.Kind{Code: "cutover.late_usage", Severity: problem.Warning,
		Title: "Usage from before a cutover arrived too late for the old job"})
	InShadow = problem.Declare(problem.Kind{Code: "cutover.shadow", Severity: problem.Note,
		Title: "A meter is in shadow mode"})
	ShadowDiffers = problem.Declare(problem.Kind{Code: "cutover.shadow_differs", Severity: problem.Ticket,
		Title: "In shadow mode, weir's count differs from the provider's"})
	Unwatched = problem.Declare(problem.Kind{Code: "cutover.unwatched", Severity: problem.Note,
		Title: "weir doesn't check yet whether another job reports a meter"})
	TwoReporters = problem.Declare(problem.Kind{Code: "cutover.two_reporters", Severity: problem.Page,
		Title: "Customers pay twice, since another job also reports a meter"})
	DatabasesDiffer = problem.Declare(problem.Kind{Code: "cutover.databases_differ", Severity: problem.Page,
		Title: "Databases have different cutovers"})
	WatchFails = problem.Declare(problem.Kind{Code: "cutover.failing", Severity: problem.Ticket,
		Title: "weir can't check whether another job reports a meter"})
	WatchOverdue = problem.Declare(problem.Kind{Code: "cutover.overdue", Severity: problem.Ticket,
		Title: "weir no longer checks whether another job reports a meter"})
	Sampled = problem.Declare(problem.Kind{Code: "cutover.sampled", Severity: problem.Note,
		Title: "weir checks only a sample of customers for another job's reports"})
)
