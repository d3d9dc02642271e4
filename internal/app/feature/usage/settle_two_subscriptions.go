package usage

import (
	"context"
	"net/url"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/problem"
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

func overlapsDesk() kit.Desk {
	dismiss := func() *kit.Command {
		c := settleCommand()
		c.Short = "Dismiss the warning of two subscriptions"
		c.Long = "Relays send what they hold, and each price bills all of the usage."
		return c
	}
	return kit.Desk{
		Title:    "Customers with two subscriptions or prices on a meter",
		Cases:    overlapCases,
		Commands: map[string]kit.Button{"dismiss warning": {Verb: "dismiss", New: dismiss}},
	}
}

func overlapCases(ctx context.Context, db *admin.Database) (all []kit.Case, _ error) {
	overlaps, err := openOverlaps(ctx, db)
	overlaps = slices.DeleteFunc(overlaps, func(o laneOverlap) bool { return !o.NeedsAnswer() })
	for _, o := range overlaps[:min(len(overlaps), kit.MostCases)] {
		p := payers.DoubledWarning(o.lane, o.Overlap)
		flags := url.Values{"why": {payers.TwoSubscriptions}, "customer": {o.Customer}, "dismiss": {"true"}}
		all = append(all, kit.Case{
			Subject:  problem.Subject{Lane: o.lane, Customer: o.Customer, Meter: p.Meter},
			Why:      "The " + p.Text + ".",
			Advice:   "To bill it once, " + payers.DoubledRemedy(o.Overlap) + ". If both are intended, dismiss the warning.",
			Choices:  []kit.Choice{{Command: "dismiss warning", Flags: flags}},
			Replaces: p.Code,
		})
	}
	return all, err
}
