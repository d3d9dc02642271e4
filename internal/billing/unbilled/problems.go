package unbilled

import "github.com/weir-relay/weir/internal/delivery/problem"

var topic = problem.Topic{Check: "usage", Button: problem.Queue.Button, Path: problem.Queue.Path}

// Drift is the problem of Escapes.
var Drift = topic.Declare(problem.Kind{Code: "usage.drift", Severity: problem.Ticket, Money: true,
	Title:   "Rows differ from what was counted",
	Answers: []*problem.Answer{billEscapes, dismissEscapes}})
