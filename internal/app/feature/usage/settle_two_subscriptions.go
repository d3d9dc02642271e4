package usage

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/engine/count/periods"
	"github.com/weir-relay/weir/internal/engine/verify/payers"
)

// laneOverlap is a customer who has two subscriptions on a meter of a lane.
type laneOverlap struct {
	lane string
	periods.Overlap
}

// openOverlaps returns those that nobody has dismissed. The first database has those of all.
func openOverlaps(ctx context.Context, db *admin.Database) (all []laneOverlap, _ error) {
	states, err := periods.States(ctx, db)
	for _, s := range states {
		overlaps, err := s.OpenOverlaps(ctx, db)
		if err != nil {
			return nil, err
		}
		for _, o := range overlaps {
			all = append(all, laneOverlap{lane: s.Lane, Overlap: o})
		}
	}
	return all, err
}

// dismissTwoSubscriptions records that a customer is meant to pay twice, which ends the hold of its usage.
func dismissTwoSubscriptions(ctx context.Context, a *kit.App, customer string, allCustomers bool) error {
	first := a.DB.First()
	overlaps, err := openOverlaps(ctx, first)
	if err != nil {
		return err
	}
	for _, o := range overlaps {
		if o.Customer != customer {
			continue
		}
		selection := o.Dismissal(o.lane)
		scope := "The warning returns if the customer gets another subscription on the meter. If your plan has both " +
			"prices on purpose, use --all-customers."
		if allCustomers {
			selection = o.PlanDismissal(o.lane)
			scope = "No customer with the same prices will raise the warning, now or later."
		}
		warning := payers.DoubledWarning(o.lane, o.Overlap).Text
		done, err := action.TryList(ctx, &a.Action, first, selection, func(pgx.Tx) ([]string, error) {
			return []string{warning}, nil // the record is the dismissal
		})
		if err != nil {
			return err
		}
		w := a.Result(done)
		w.Say("The %s.", warning)
		w.Say("If you dismiss this, relays send what they hold, each price bills all of the usage, and weir accepts "+
			"such invoices. %s", scope)
		a.Conclude(w, "The warning is dismissed.")
		return nil
	}
	return action.Inputf("there is no such warning: weir doctor names --customer if there is one")
}
