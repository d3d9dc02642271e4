package job

import "github.com/weir-relay/weir/internal/delivery/problem"

// Overdue is the Problem of a job that has no kind of its own.
var Overdue = problem.Declare(problem.Kind{Code: "job.overdue", Severity: problem.Ticket,
	Title: "A background job fails"})
