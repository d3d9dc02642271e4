package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

// Retry makes pending items due now, and ends the waits that relays hold for their lanes.
var Retry = &Action{Name: "retry", From: []machine.State{machine.Pending}, to: machine.Pending}

// retried narrows f to the items that have failed, since the backlog behind them is due anyway. If none has, it takes
// the oldest: that may wait for its lane, which a retry wakes too.
func (d *draft) retried(ctx context.Context, f inspect.Filter) (inspect.Filter, error) {
	if err := d.checkLanes(ctx, f.Lanes); err != nil {
		return f, err
	}
	if f.IDs != nil || len(f.Errors) > 0 {
		return f, nil
	}
	first := f
	first.Limit = 1
	f.Errors = []string{""} // every error begins with that
	anyFailed := f
	anyFailed.Limit = 1
	if n, err := inspect.CountItems(ctx, d.db, anyFailed); n == 0 {
		return first, err
	}
	return f, nil
}

// checkLanes refuses a lane that nobody knows, and that has no open items.
func (d *draft) checkLanes(ctx context.Context, names []string) error {
	all := purpose.Lanes(d.types)
	for _, name := range names {
		open, err := monitor.ReadOpenItems(ctx, d.db, name, 0, 1)
		if err != nil {
			return err
		}
		if !all[name].Known() && open.Waiting+open.InFlight == 0 {
			return UnknownLane(all, name)
		}
	}
	return nil
}

// sentAgainBy names the command that sends an item again, for a person who has chosen one for another state.
func sentAgainBy(r *machine.Record, fate Fate) string {
	switch {
	case r.State == machine.Leased:
		return "a relay is sending it now"
	case r.State == machine.Pending:
		return fmt.Sprintf("it isn't delivered yet: weir retry %d tries it now", r.ID)
	case r.State == machine.Rejected:
		return fmt.Sprintf("it is rejected: weir replace %d sends it again", r.ID)
	case r.State == machine.Quarantined, r.State == machine.Uncertain:
		return fmt.Sprintf("it is %s: weir show %d says how to send it", r.State, r.ID)
	case fate == Delivered:
		return fmt.Sprintf("it is delivered already: weir replay %d sends it again", r.ID)
	}
	return "the provider has it already"
}

func retryChecks() []Answer {
	return []Answer{
		{Question: "What changes?", Answer: "Only the time of the next attempt. The identifier and the order stay."},
		{Question: "And the lane?", Answer: "Relays try the lane again at once, even if the destination has asked them to wait."},
		{Question: "If it fails again?", Answer: "The attempt counts like any other, and the item waits again."},
	}
}

// retrying returns the step that makes the next items of a preview due. The last one wakes their lanes.
func (db *Database) retrying(ctx context.Context, p *Preview, by machine.Operator) action.Step {
	// A person may need longer to confirm than an item needs to fail once more.
	failedAgain := func(item action.LeftItem) bool { return item.Now == "pending again" }
	return func(tx pgx.Tx, a *action.Act) error {
		waiting, left, err := action.TakeShown(ctx, tx, p.Token, p.digests)
		if err != nil {
			return err
		}
		for _, item := range left {
			if failedAgain(item) {
				waiting = append(waiting, machine.Recovery{ID: item.ID, To: machine.Pending})
			}
		}
		if _, err := machine.NewStore(tx, db.Settings.Policy).Hurry(ctx, recoveryIDs(waiting), by); err != nil {
			return err
		}
		if err := note(a, waiting, slices.DeleteFunc(left, failedAgain)); err != nil || !a.Whole() {
			return err
		}
		return control.Wake(ctx, tx, p.lanes())
	}
}
