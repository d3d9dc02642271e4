package admin

import (
	"context"

	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Todo is what weir queue prints.
type Todo struct {
	*Waiting
	Usage unbilled.Usage `json:"unbilled_usage"`
	// Problems say what to do about the usage that is no item, and what couldn't be read.
	Problems []problem.Case `json:"problems"`
	// Misaddressed divides the items whose customer Stripe doesn't have.
	Misaddressed []Misaddressed `json:"unknown_customers,omitempty"`
	// Others are the remaining problems that need a person. weir status shows them.
	Others []problem.Case `json:"-"`
}

// Todo returns the items and the usage that wait for a person. It fails only if the items can't be read.
func (db *Database) Todo(ctx context.Context) (*Todo, error) {
	o, err := db.overview(ctx, inspectIfQuick)
	if err != nil {
		todo := &Todo{Problems: []problem.Case{problem.Unchecked("Unbilled usage", err)}}
		todo.Waiting, err = Queue(ctx, db)
		return todo, err
	}
	todo := &Todo{Waiting: o.Queue, Usage: o.Usage, Misaddressed: o.misaddressed, Problems: []problem.Case{}}
	for _, p := range o.Problems() {
		ofItems := OfItems(p)
		if p.Unbilled && !ofItems || p.Family() == "unchecked" {
			todo.Problems = append(todo.Problems, p)
		} else if !ofItems && p.Needy() && (p.UrgentAt == nil || p.Fails()) { // a delay may yet end by itself
			todo.Others = append(todo.Others, p)
		}
	}
	return todo, o.QueueErr
}
