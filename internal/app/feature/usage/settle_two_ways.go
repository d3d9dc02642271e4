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
			return nil, action.Inputf("meter %q waits for no such answer: weir status names the meters that do", meter)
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
	w.Say("Raw usage of %s that another way has recorded too:", meter)
	t := w.Table("TENANT", "EVENTS", "QUANTITY")
	for _, c := range done.Changes {
		t.Row(c.TenantKey, c.Events, c.Amount)
	}
	t.Print()
	if !same {
		w.Say("If the events are different, weir bills this too, and never asks again for this meter.")
		a.Conclude(w, "Both ways are billed.")
		return nil
	}
	w.Say("If the events are the same, weir drops this, takes back what it has sent of it, and bills all other usage.")
	w.Say("Events of separate transactions count as copies if their customer and quantity match within a minute. " +
		"If a tenant above has really used both, record its quantity again afterwards, unless somebody has done so.")
	if stillHeld {
		w.Say("Both ways still get events, so their tenants stay held. Stop one of them, and then answer again.")
	}
	a.Conclude(w, "These events are billed once.")
	return nil
}
