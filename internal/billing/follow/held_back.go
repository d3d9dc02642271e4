package follow

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// heldBack is the cause of a table whose existing rows weir can't read yet. A saved row for which the meter's SQL fails
// comes first, since nobody knows whether it is one of them.
const heldBack = "held_back"

func (w Waiting) isHeldBack() bool { return w.Cause == heldBack }

// nameHoldingRows gives what is held back the example of the unreadable rows that hold it.
func nameHoldingRows(all []Waiting) {
	for i, held := range all {
		if !held.isHeldBack() {
			continue
		}
		for _, w := range all {
			if w.Source == held.Source && w.Reason == "unreadable" && w.Example != "" {
				all[i].Example = w.Example
				all[i].ExampleAt = w.ExampleAt
			}
		}
	}
}

// HeldBack returns the problems of the tables whose existing rows Apply couldn't read. Each is followed by the problem
// of the unreadable rows that are the cause.
func (s Settings) HeldBack(ctx context.Context, db fetch.DB) ([]problem.Case, error) {
	backlogs, err := s.Backlogs(ctx, db)
	var problems []problem.Case
	for _, held := range backlogs {
		if !slices.ContainsFunc(held.Waiting, Waiting.isHeldBack) {
			continue
		}
		problems = append(problems, held.Problem())
		for _, b := range backlogs {
			if b.Source == held.Source && b.Reason == "unreadable" {
				problems = append(problems, b.Problem())
			}
		}
	}
	return problems, err
}
