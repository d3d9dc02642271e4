package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/migrations"
)

func migrateDownCommand() *kit.Command {
	var to int64
	c := &kit.Command{
		Use:   "down",
		Short: "Undo migrations, and delete the data in their tables",
		Long: `Undo the migrations after the version --to, or else the latest one, and delete the data in their
tables. Release 0.12.0 has version 130, and 0.11.0 has 118. There is no way back to an older one.

It refuses while a relay runs, or an item that has gone to Stripe's stream isn't settled. It first
unpacks all packed items. If it is interrupted, run it again with the same --to.

The preview shows the migrations and prints a token. --yes --token undoes exactly those. To remove
all of weir, use weir migrate remove.`,
		Confirm: action.Unsigned,
		Run: func(ctx context.Context, a *kit.App) error {
			if !a.Changed("to") {
				return downgrade(ctx, a, migrations.Previous)
			}
			return downgrade(ctx, a, max(to, 0))
		},
	}
	c.Int64Var(&to, "to", 0, "the `version` that the schema has afterwards")
	return c
}

// Downgrade is the migrations that were undone, or would be.
type Downgrade struct {
	migrations.Rollback
	Token  string `json:"token"`
	Undone bool   `json:"undone"`
}

func downgrade(ctx context.Context, a *kit.App, to int64) error {
	url := a.Settings.Database.URL.Reveal()
	rollback, err := migrations.PreviewDown(ctx, url, to)
	if err != nil {
		return err
	}
	all := rollback.Migrations
	act := &a.Action
	act.Show(all, url)
	if err := act.Stale(); err != nil {
		return err
	}
	if len(all) == 0 {
		a.Result(Downgrade{Rollback: rollback, Token: act.Token}).Say("No such migration is applied: there is nothing to undo.")
		return nil
	}
	to = all[len(all)-1].Number - 1
	if err := act.Do(func() error { return migrations.DownTo(ctx, url, to) }); err != nil {
		return err
	}
	w := a.Result(Downgrade{Rollback: rollback, Token: act.Token, Undone: act.Done})
	what := fmt.Sprintf("%s, from version %d to %d", units.Plural(len(all), "migration"), all[0].Number, to)
	if act.Done {
		w.Say("Undid %s.", what)
		return nil
	}
	w.Say("Would undo %s, in %v.", what, a.Settings.Database.URL)
	if rollback.Unpacks > 0 {
		w.Say("That first unpacks %s. Have 1,000 bytes of disk for each.", units.Plural(rollback.Unpacks, "packed item"))
	}
	if len(rollback.Deletes) > 0 {
		w.Say("That deletes the rows of %s, which the earlier schema lacks. Without them, weir may lose usage or bill it twice.",
			strings.Join(rollback.Deletes, ", "))
	}
	a.Offer(w, "Nothing was changed. To do exactly this:")
	return nil
}
