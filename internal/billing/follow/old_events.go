package follow

import "github.com/weir-relay/weir/internal/delivery/problem"

// This file is for the backlog of no table: events with an id that weir.record_events has set aside, since they are so
// old that they may be repeats. They are shown and settled like a table's usage.

// forgotten is the reason of those events. Their Source is "".
const forgotten = "forgotten"

var oldEvents = problem.Topic{Check: "usage", Button: topic.Button, Path: topic.Path}.Declare(problem.Kind{
	Code: "usage.forgotten", Severity: problem.Ticket, Money: true, Answers: billOrDismiss,
	Title: "Old events may be repeats"})

var oldEventsReason = reason{general: cause{
	what: "events were older than usage.dedupe_window when they arrived, so weir can't tell by their ids whether they are " +
		"repeats",
	advice: "`SELECT data FROM weir.waiting_usage WHERE reason = 'forgotten'` lists them. Bill them if the producer hasn't " +
		"sent them before, and otherwise dismiss them. To decide for one tenant only, add `--tenant`.",
}}
