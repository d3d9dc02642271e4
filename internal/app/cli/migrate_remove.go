package cli

import (
	"context"
	"errors"
	"sync"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/removal"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func migrateRemoveCommand() *kit.Command {
	var loseUnsent bool
	c := &kit.Command{
		Use:   "remove",
		Short: "Remove weir and all its data from the database",
		Long: `Remove weir and all its data from the database: the schema, the slot, the publication, the columns
and triggers on followed, attached and subscribed tables, and the roles named weir_… that nothing
else uses. It also removes what DROP SCHEMA has left behind. For a role that you may not drop, it
prints the statement for an administrator.

Stop the producers, let a relay send what is left, and stop the relays. The command refuses while
usage is unsent, a relay reads the WAL, or an object of yours depends on weir. Run it as the owner of
the schema and of the tables with weir's columns or triggers, which it locks for a moment.

The preview lists everything and prints a token. --yes --token removes exactly that.`,
		Confirm: action.Unsigned,
		Run:     func(ctx context.Context, a *kit.App) error { return uninstall(ctx, a, loseUnsent) },
	}
	c.BoolVar(&loseUnsent, "lose-unsent", false, "remove weir although usage is unsent, which is then never billed")
	return c
}

func uninstall(ctx context.Context, a *kit.App, loseUnsent bool) error {
	r := removal.Remover{
		DB:         a.DB.Pool,
		Stream:     lanes.Replication(a.Settings, a.DB.Logger),
		LoseUnsent: loseUnsent,
		Blocked: sync.OnceFunc(func() {
			a.Stderr.Say("A table is in use. weir lets other queries run, and then tries again.")
		}),
	}
	p, err := r.Plan(ctx)
	if err == nil && !p.Refused {
		a.Action.Show(p.Drops, p.Unsent, a.Settings.Database.URL.Reveal())
		p.Token = a.Action.Token
		err = a.Action.Do(func() error { return r.Remove(ctx, p) })
	}
	if err != nil {
		return err
	}
	printRemoval(a, a.Result(p), p)
	switch {
	case len(p.Obstacles) > 0:
		return errors.New("weir can't be removed yet, and nothing was changed")
	case p.Refused:
		return errors.New("some usage is unsent, so nothing was changed: let a relay send it, " +
			"or add --lose-unsent to leave it unbilled for good")
	case len(p.Failed) > 0:
		return errors.New("some objects couldn't be removed: have an administrator run the statements above")
	}
	return nil
}

func printRemoval(a *kit.App, w kit.Text, u *removal.Plan) {
	switch {
	case len(u.Drops) == 0 && !u.Refused:
		w.Say("There is nothing of weir's to remove.")
	case u.Removed:
		w.Say("Dropped:")
	case len(u.Drops) > 0:
		w.Say("Would drop, with all data, in %v:", a.Settings.Database.URL)
	}
	for _, t := range u.Drops {
		w.Say("  %s %s", t.Kind, t.Name)
	}
	for _, t := range u.Keeps {
		w.Say("The %s %s stays: %s.", t.Kind, t.Name, t.Why)
	}
	for _, t := range u.Failed {
		w.Say("The %s %s couldn't be removed: %s\n  → %s", t.Kind, t.Name, t.Why, t.Statement)
	}
	for _, name := range u.Callers {
		w.Say("Your function %s names the schema weir, and may fail without it.", name)
	}
	for _, o := range u.Unsent {
		w.Say("UNSENT: %s\n  → %s", o.What, o.Fix)
	}
	for _, o := range u.Obstacles {
		w.Say("IN THE WAY: %s\n  → %s", o.What, o.Fix)
	}
	if len(u.Drops) > 0 && !u.Refused && !u.Removed {
		a.Offer(w, "Nothing was changed. To do exactly this:")
	}
}
