package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/migrations"
)

func migrateDownCommand() *kit.Command {
	var to int64
	c := &kit.Command{
		Use:   "down",
		Short: "Take the schema back to the previous release",
		Long: fmt.Sprintf(`Take the schema back to version %d, which is that of the previous release. That loses no data, and
producers keep running. There is no way back to an older release.

It refuses while a relay runs. If it is interrupted, run it again.

The preview shows the versions and prints a token. --yes --token does exactly that. To remove all
of weir, use weir migrate remove.`, migrations.Previous),
		Confirm: action.Unsigned,
		Run: func(ctx context.Context, a *kit.App) error {
			if to != migrations.Previous {
				return action.Inputf("--to: %w", migrations.ErrIrreversible)
			}
			return downgrade(ctx, a)
		},
	}
	c.Int64Var(&to, "to", migrations.Previous, "the `version` that the schema has afterwards; only the previous release's is possible")
	return c
}

// Downgrade is the migrations that were undone, or would be.
type Downgrade struct {
	Migrations []migrations.Version `json:"migrations"` // the newest first
	Token      string               `json:"token"`
	Undone     bool                 `json:"undone"`
}

func downgrade(ctx context.Context, a *kit.App) error {
	url := a.Settings.Database.URL.Reveal()
	all, err := migrations.Status(ctx, url)
	if err != nil {
		return err
	}
	undone := slices.DeleteFunc(all, func(v migrations.Version) bool { return !v.Applied || v.Number <= migrations.Previous })
	slices.Reverse(undone)
	act := &a.Action
	act.Show(undone, url)
	if err := act.Stale(); err != nil {
		return err
	}
	if len(undone) == 0 {
		a.Result(Downgrade{Migrations: undone, Token: act.Token}).Say("There is nothing to undo: %v.", migrations.ErrIrreversible)
		return nil
	}
	if err := act.Do(func() error { return migrations.Down(ctx, url) }); err != nil {
		return err
	}
	w := a.Result(Downgrade{Migrations: undone, Token: act.Token, Undone: act.Done})
	if act.Done {
		w.Say("Undid the upgrade: the schema has version %d. Now run weir migrate up and weir migrate roles with the previous release.",
			migrations.Previous)
		return nil
	}
	w.Say("Would undo the upgrade from version %d to %d, in %v. No data would be lost.", migrations.Previous, undone[0].Number, a.Settings.Database.URL)
	a.Offer(w, "Nothing was changed. To do exactly this:")
	return nil
}
