package compare

import "github.com/weir-relay/weir/internal/delivery/problem"

// Drifts is the topic of sums that differ.
var Drifts = problem.Topic{Check: "bills", Command: "weir reconcile list", Button: "Compare them", Path: "/reconcile"}

// HoursDiffer is the kind of the buckets that LogRound logs.
var HoursDiffer = Drifts.Declare(problem.Kind{Code: "drift.hours", Severity: problem.Ticket,
	Title: "The provider's sums differ from what weir sent"})
