package subscription

import "github.com/weir-relay/weir/internal/core/problem"

var topic = problem.Topic{Check: "subscriptions"}

// The problems of outbox tables and other subscriptions.
var (
	Failing = topic.Declare(problem.Kind{Code: "subscription.failing", Severity: problem.Page,
		Title: "A table's rows don't become items",
		Cause: "The table, its view or its grants no longer fit the settings."})
	Backlogged = topic.Declare(problem.Kind{Code: "subscription.pending", Severity: problem.Note,
		Title: "An outbox table has a backlog", Cause: "Rows come faster than they are moved, or no relay has run."})
	RowsHeld = topic.Declare(problem.Kind{Code: "subscription.held", Severity: problem.Ticket, Money: true,
		Title: "Rows of a subscription can't become items", Cause: "Their mapping fails, or gives an invalid item."})
)
