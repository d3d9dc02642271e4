package usage

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func settleCommand() *kit.Command {
	c := &kit.Command{
		Use:   "settle",
		Short: "Bill or dismiss usage that waits for a decision",
		Long: `Bill usage that waits for your decision, or give it up with --dismiss. Neither choice can be undone.
weir queue lists such usage, with the reason to give as --why.

With --table, the command decides about the unbilled usage of a table in usage.tables. Your table
stays as it is. With --why forgotten and no --table, it decides about events that came too late for
weir to tell whether they are repeats. With --why max_value, it decides about events of raw usage or
of a followed table that exceed their meter's max_value.

With --why two_subscriptions, you confirm that two subscriptions or prices of a customer are both
meant to bill one meter. weir then sends the usage that it has held back.

--why two_ways is for a meter that gets its usage in two ways, such as weir.usage and weir.outbox.
With --events same, weir bills each event once. With --events different, it bills the events of both
ways, and never asks again.`,
		Example: `  weir usage settle --table requests --why old --dismiss
  weir usage settle --table counters --why reset --tenant acme
  weir usage settle --why forgotten --tenant acme
  weir usage settle --why max_value --id 494942964905737551 --dismiss
  weir usage settle --why two_subscriptions --customer cus_42 --dismiss
  weir usage settle --why two_ways --meter tokens --events same`,
		Confirm: action.Signed,
	}
	table := c.String("table", "", "`name` of the entry in usage.tables")
	why := c.String("why", "", "`reason` that weir queue names, such as old or missed")
	cause := c.String("cause", "", "only this `cause`, if weir queue names several")
	tenant := c.String("tenant", "", "only the usage of this `tenant`")
	id := c.Int64("id", 0, "with --why max_value: only the event with this `number`, which the preview lists")
	dismiss := c.Bool("dismiss", false, "discard the usage, so that it is never billed")
	customer := c.String("customer", "", "with --why two_subscriptions: the `customer` that the problem names")
	allCustomers := c.Bool("all-customers", false, "with --customer: also dismiss the warning for all other customers "+
		"with the same prices")
	meter := c.String("meter", "", "with --why two_ways: the `meter` that the problem names")
	events := c.String("events", "", "with --why two_ways: `same` or different")
	c.Check = func(*kit.App) error {
		answered := *meter != "" && (*events == sameEvents || *events == differentEvents)
		switch {
		case *why != follow.MaxValue && *id != 0:
			return action.Inputf("--id needs --why %s", follow.MaxValue)
		case *why == follow.MaxValue && *table+*cause != "":
			return action.Inputf("--why %s takes no --table or --cause: select events with --id or --tenant", *why)
		case *why != count.TwoWays && *meter+*events != "":
			return action.Inputf("--meter and --events need --why %s", count.TwoWays)
		case *why == count.TwoWays && (!answered || *dismiss || *table+*cause+*tenant != ""):
			return action.Inputf("--why %s needs --meter and either --events same or --events different, and takes no "+
				"--table, --cause, --tenant or --dismiss", *why)
		case *why != payers.TwoSubscriptions && (*customer != "" || *allCustomers):
			return action.Inputf("--customer and --all-customers need --why %s: select usage with --tenant", payers.TwoSubscriptions)
		case *why == payers.TwoSubscriptions && (!*dismiss || *customer == "" || *table+*cause+*tenant != ""):
			return action.Inputf("--why %s needs --customer and --dismiss, and takes no --table, --cause or --tenant", *why)
		}
		return nil
	}
	c.Run = func(ctx context.Context, a *kit.App) error {
		if *why == payers.TwoSubscriptions {
			return dismissTwoSubscriptions(ctx, a, *customer, *allCustomers)
		}
		if *why == count.TwoWays {
			return settleTwoWays(ctx, a, *meter, *events)
		}
		until, err := a.Action.Time(ctx, a.DB)
		if err != nil {
			return err
		}
		verb := "bill"
		if *dismiss {
			verb = "dismiss"
		}
		selection := action.Selection(verb, *why+" usage", "table", *table, "cause", *cause, "tenant", *tenant)
		if *id != 0 {
			selection += fmt.Sprint(", event ", *id)
		}
		chosen := follow.Selection{Source: *table, Reason: *why, Until: until, Cause: *cause, Tenant: *tenant, ID: *id}
		done, err := action.TryList(ctx, &a.Action, a.DB, selection, func(tx pgx.Tx) ([]follow.Waiting, error) {
			settled, err := chosen.Settle(ctx, tx, !*dismiss)
			a.Action.Note(unbilled.Effect(verb+"ed", follow.Backlog{Reason: *why, Waiting: settled}.Parts()))
			return settled, err
		})
		if err != nil {
			return err
		}
		if len(done.Changes) == 0 {
			return action.Inputf("no matching usage waits for a decision: weir queue lists all such usage, with its " +
				"--table and --why")
		}
		settled, err := follow.Backlog{Source: *table, Reason: *why, Waiting: done.Changes}.Doubt(ctx, a.DB)
		if err != nil && !done.Done { // only a preview shows the advice
			return err
		}
		if *why == follow.MaxValue && !done.Done {
			if settled.Events, err = chosen.LargestEvents(ctx, a.DB, done.Changes); err != nil {
				return err
			}
			if settled.Corrected, err = chosen.Corrected(ctx, a.DB, done.Changes, unbilled.ForPreview); err != nil {
				return err
			}
		}
		w := a.Result(done)
		w.Say("Usage to %s:", verb)
		t := w.Table("TENANT", "METER", "QUANTITY", "CHANGES")
		for _, s := range done.Changes {
			t.Row(cmp.Or(s.Tenant, "unknown"), s.Meter, cmp.Or(s.Amount, s.Detail, "unknown"), s.Rows)
		}
		t.Print()
		printLargeEvents(w, settled.Events)
		printConsequence(w, settled, *dismiss, done.Done)
		a.Conclude(w, "This usage is %sed.", verb)
		return nil
	}
	return c
}

func printLargeEvents(w kit.Text, events []follow.LargeEvent) {
	if len(events) == 0 {
		return
	}
	w.Say("The largest events:")
	t := w.Table("ID", "TENANT", "METER", "VALUE", "TIME", "KEY")
	for _, e := range events {
		t.Row(e.ID, e.Tenant, e.Meter, e.Value, units.Time(e.At), cmp.Or(e.Key, "–"))
	}
	t.Print()
}

// printConsequence says what a decision bills or gives up, and in a preview also how to decide.
func printConsequence(w kit.Text, b follow.Backlog, dismiss, done bool) {
	say := func(text string) { w.Say("%s", strings.ReplaceAll(text, "`", "")) }
	if dismiss {
		say("This " + b.Loss() + ".")
	} else {
		say("In all, that is " + b.Usage().Words() + ".")
	}
	if b.Corrected != "" {
		say(b.Corrected)
	}
	switch {
	case done:
	case b.Billable():
		say(b.Advice())
	default:
		say("If the usage is owed, don't dismiss it yet. " + b.Advice())
	}
}
