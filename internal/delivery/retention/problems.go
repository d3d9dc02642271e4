package retention

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/problem"
)

var topic = problem.Topic{Check: "retention"}

// Grace is how long old rows may stay before a person is needed.
const Grace = 3 * time.Hour

// The problems of removing old rows.
var (
	Failing = topic.Declare(problem.Kind{Code: "retention.failing", Severity: problem.Ticket,
		Title: "Old rows aren't removed"})
	Unconfirmed = topic.Declare(problem.Kind{Code: "retention.unconfirmed", Severity: problem.Ticket,
		Title: "Old unconfirmed items aren't removed"})
	TooLarge = topic.Declare(problem.Kind{Code: "retention.large", Severity: problem.Warning,
		Title: "A lane will fill the disk"})
)
