package deliver

import "github.com/weir-relay/weir/internal/core/problem"

// The problems of single items. The relays themselves report those that they can't claim or settle.
var (
	RowLocked = problem.Declare(problem.Kind{Code: "row.locked", Severity: problem.Ticket,
		Title: "An item's row is locked", Cause: "An open transaction has changed or locked it."})
	RowRefused = problem.Declare(problem.Kind{Code: "row.refused", Severity: problem.Page,
		Title: "The database refuses to change an item",
		Cause: "Somebody has added a constraint or a trigger to weir's tables."})
)
