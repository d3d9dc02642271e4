package periods

import "github.com/weir-relay/weir/internal/core/problem"

var topic = problem.Topic{Check: "periods"}

// The problems of billing periods.
var (
	NotReceived = topic.Declare(problem.Kind{Code: "periods.not_received", Severity: problem.Ticket,
		Title: "A database gets no billing periods", Cause: "No relay of the first database passes them on."})
	NotPassedOn = topic.Declare(problem.Kind{Code: "periods.not_passed_on", Severity: problem.Warning,
		Title: "Billing periods aren't passed on", Cause: "Relays can't write to another database."})
	Denied = topic.Declare(problem.Kind{Code: "periods.denied", Severity: problem.Note,
		Title: "Billing periods may not be read",
		Cause: "The lane's key lacks the permission to read subscriptions."})
	Failing = topic.Declare(problem.Kind{Code: "periods.failing", Severity: problem.Ticket,
		Title: "Billing periods aren't learnt", Cause: "The provider doesn't answer, or refuses the key."})
	NoEvents = topic.Declare(problem.Kind{Code: "periods.no_events", Severity: problem.Note,
		Title: "Changes of prices go unseen", Cause: "The lane's key lacks the permission to read events."})
	Conflicting = topic.Declare(problem.Kind{Code: "periods.conflict", Severity: problem.Ticket,
		Title: "Usage will be billed twice in a period",
		Cause: "A second period begins within a subscription's, by an edge or another item."})
	UpkeepFails = topic.Declare(problem.Kind{Code: "periods.upkeep", Severity: problem.Ticket,
		Title: "Billing periods aren't kept up to date",
		Cause: "The job that stores periods and repeats levels fails."})
)
