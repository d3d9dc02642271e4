package usage

import (
	"cmp"
	"context"
	"net/url"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/follow"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/health"
)

func settleCommand() *kit.Command {
	c := &kit.Command{
		Use:   "settle",
		Short: "Bill or dismiss usage that a followed table has set aside",
		Long: `Bill or dismiss all usage that a table of usage.tables has set aside for one reason. Your table
stays as it is. Neither choice can be undone.`,
		Example: `  weir usage settle --table requests --why old --dismiss`,
		Confirm: action.Signed,
	}
	table := c.String("table", "", "`name` of the entry in usage.tables")
	why := c.String("why", "", "`cause` that weir doctor names, such as old or missed")
	dismiss := c.Bool("dismiss", false, "forget the usage instead of billing it")
	c.Run = func(ctx context.Context, a *kit.App) error {
		until, err := a.Action.Time(ctx, a.DB)
		if err != nil {
			return err
		}
		verb := "bill"
		if *dismiss {
			verb = "dismiss"
		}
		selection := action.Selection(verb, *why+" usage", "table", *table)
		done, err := action.TryList(ctx, &a.Action, a.DB, selection, func(tx pgx.Tx) ([]follow.Waiting, error) {
			return follow.Settle(ctx, tx, *table, *why, until, !*dismiss)
		})
		if len(done.Changes) == 0 || err != nil {
			return cmp.Or(err, action.Inputf("no such usage waits: weir doctor names --table and --why if any does"))
		}
		w := a.Result(done)
		w.Say("Usage to %s:", verb)
		t := w.Table("TENANT", "METER", "QUANTITY", "CHANGES")
		for _, s := range done.Changes {
			t.Row(cmp.Or(s.Tenant, "unknown"), s.Meter, cmp.Or(s.Amount, "unknown"), s.Rows)
		}
		t.Print()
		a.Conclude(w, "This usage is %sed.", verb)
		return nil
	}
	return c
}

func waitingDesk() kit.Desk {
	return kit.Desk{
		Title: "Usage that followed tables have set aside",
		Cases: waitingCases,
		Commands: map[string]kit.Button{
			"usage settle":          {Verb: "bill", New: settleCommand},
			"dismiss waiting usage": {Verb: "dismiss", New: settleCommand},
		},
	}
}

func waitingCases(ctx context.Context, db *admin.Database) (all []kit.Case, _ error) {
	found, err := follow.ReadWaiting(ctx, db)
	for _, w := range found {
		c := kit.Case{Subject: health.Subject{Tenant: w.Tenant, Meter: w.Meter}, Amount: w.Amount, Why: w.Words()}
		offer := func(command, dismiss string) {
			flags := url.Values{"table": {w.Source}, "why": {w.Reason}, "dismiss": {dismiss}}
			c.Choices = append(c.Choices, kit.Choice{Command: command, Flags: flags})
		}
		if w.Billable() {
			offer("usage settle", "false")
		}
		offer("dismiss waiting usage", "true")
		all = append(all, c)
	}
	return all, err
}
