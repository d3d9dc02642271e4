package usage

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// laneOverlap is a customer who has two subscriptions on a meter of a lane.
type laneOverlap struct {
	state periods.State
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
			all = append(all, laneOverlap{state: s, Overlap: o})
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
		selection := o.Dismissal(o.state.Lane)
		scope := "The warning returns if the customer gets another subscription on the meter. If your plan has both " +
			"prices on purpose, use --all-customers."
		if allCustomers {
			selection = o.PlanDismissal(o.state.Lane)
			scope = "No customer with the same prices will raise the warning, now or later."
		}
		counted, err := payers.CountHeld(ctx, first, o.state, o.Overlap)
		if err != nil {
			return err
		}
		warning := payers.DoubledWarning(o.state.Lane, o.Overlap).Text // further usage must not spoil the token
		done, err := action.TryList(ctx, &a.Action, first, selection, func(pgx.Tx) ([]string, error) {
			return []string{warning}, nil // the record is the dismissal
		})
		if err != nil {
			return err
		}
		w := a.Result(done)
		w.Say("The %s.", payers.DoubledWarning(o.state.Lane, counted).Text)
		w.Say("If you dismiss this warning, relays send the usage that they have held back. Each price then bills all "+
			"of that usage, and weir accepts such invoices as correct. %s", scope)
		a.Conclude(w, "The warning is dismissed.")
		return nil
	}
	return action.Inputf("there is no warning about two subscriptions for this customer: weir doctor names the " +
		"customers that have one")
}
