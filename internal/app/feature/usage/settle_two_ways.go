package usage

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// The values of --events.
const (
	sameEvents      = "same"
	differentEvents = "different"
)

// settleTwoWays records whether the two ways of a meter have the same events, which ends the hold of its usage.
func settleTwoWays(ctx context.Context, a *kit.App, meter, events string) error {
	before, err := a.Action.Time(ctx, a.DB)
	if err != nil {
		return err
	}
	same := events == sameEvents
	outcome := "billed"
	if same {
		outcome = "dismissed"
	}
	var stillHeld bool
	selection := action.Selection("two ways of meter", meter, "events", events)
	done, err := action.TryList(ctx, &a.Action, a.DB, selection, func(tx pgx.Tx) ([]count.Copies, error) {
		all, asked, err := count.SettleTwoWays(ctx, tx, meter, same, before)
		if err != nil {
			return nil, err
		}
		if !asked {
			return nil, action.Inputf("meter %q isn't held for events that are recorded in two ways: weir status names "+
				"the meters that are", meter)
		}
		var parts []unbilled.Part
		for _, c := range all {
			parts = append(parts, unbilled.PartOf(meter, c.TenantKey, c.Amount, c.Events))
		}
		a.Action.Note(unbilled.Effect(outcome, parts))
		waiting, err := count.MetersWithTwoWays(ctx, tx)
		stillHeld = slices.Contains(waiting, meter)
		return all, err
	})
	if err != nil {
		return err
	}
	w := a.Result(done)
	w.Say("Raw usage of %s that seems to be recorded in a second way too:", meter)
	t := w.Table("TENANT", "EVENTS", "QUANTITY")
	for _, c := range done.Changes {
		t.Row(c.TenantKey, c.Events, c.Amount)
	}
	t.Print()
	if !same {
		w.Say("If the events are different, weir bills this usage too, and never asks again for this meter.")
		a.Conclude(w, "The events of both ways are billed.")
		return nil
	}
	w.Say("If the events are the same, weir drops this usage, takes back any of it that was already sent, and bills all " +
		"other usage.")
	w.Say("Events from separate transactions count as duplicates if they have the same customer and quantity, and are " +
		"within a minute of each other. If both events were real for a tenant above, record that tenant's quantity " +
		"again afterwards, unless somebody has done so.")
	if stillHeld {
		w.Say("Events still arrive in both ways, so those tenants' usage stays held. Stop recording in one of the two " +
			"ways, and then run this command again.")
	}
	a.Conclude(w, "These events are billed once.")
	return nil
}
