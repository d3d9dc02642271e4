package delivery

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// The problems of single items. The relays themselves report those that they can't claim or settle.
var (
	RowLocked = problem.Declare(problem.Kind{Code: "row.locked", Severity: problem.Ticket,
		Title: "An item's row is locked"})
	RowRefused = problem.Declare(problem.Kind{Code: "row.refused", Severity: problem.Page,
		Title: "The database refuses to change an item"})
)

// Sources returns what looks for single items that can't be changed.
func Sources(db fetch.Writer) []problem.Source {
	locked := func(ctx context.Context, cases *problem.Found) error {
		rows, err := stuckrows.LockedRows(ctx, db)
		for _, row := range rows {
			cases.Add(RowLocked, row.By.End, "item %d can't be changed: its row is locked by %v", row.ID, row.By)
		}
		return err
	}
	refused := func(ctx context.Context, cases *problem.Found) error {
		const fix = "correct or drop the constraint or trigger. The relay then tries again by itself. " +
			"If one of your commands failed on this item, run it again"
		texts, err := stuckrows.Refused(ctx, db)
		for _, text := range texts {
			cases.Add(RowRefused, fix, "%s", text)
		}
		return err
	}
	return []problem.Source{{Of: "Locked items", Find: locked}, {Of: "Refused items", Find: refused}}
}
