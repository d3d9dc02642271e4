package retention

import (
	"time"

	"github.com/weir-relay/weir/internal/core/problem"
)

var topic = problem.Topic{Check: "retention"}

// Grace is how long old rows may stay before a person is needed.
const Grace = 3 * time.Hour

// The problems of removing old rows.
var (
	Failing = topic.Declare(problem.Kind{Code: "retention.failing", Severity: problem.Ticket,
		Title: "Old rows aren't removed", Cause: "The job that removes or packs them fails."})
	Unconfirmed = topic.Declare(problem.Kind{Code: "retention.unconfirmed", Severity: problem.Ticket,
		Title: "Old items stay", Cause: "Nothing has confirmed them, and their lane removes only confirmed items."})
	TooLarge = topic.Declare(problem.Kind{Code: "retention.large", Severity: problem.Warning,
		Title: "A lane will fill the disk", Cause: "At today's rate, its default `keep` takes 100 GB or more."})
)
