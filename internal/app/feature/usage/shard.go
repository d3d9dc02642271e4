package usage

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func shardCommand() *kit.Command {
	var copied time.Time
	var separate bool
	c := &kit.Command{
		Use:   "shard --database LABEL {--copied-at TIME | --separate}",
		Short: "Rename a database in weir, if another database has the same name",
		Long: `Give a database a name of its own in weir. The name is part of each item's identifier, so two
databases with one name send the same identifiers, and the provider ignores some usage as repeats.
This can't be undone.

Use --copied-at if the database is a clone. weir deletes the windows and items that came with the
copy, since the original database bills those. It then counts the rows that were written in the
clone again. Run this as the owner of the schema.

Use --separate if the database never was a copy. It keeps all its usage. The preview lists the
items that weren't billed because the other database had sent their identifiers.

The preview prints a token. --yes --token --reason renames the database.`,
		Example: `  weir usage shard --database eu2 --copied-at 2026-03-01T14:00:00Z
  weir usage shard --database us --separate`,
		Confirm: action.Signed,
		Check: func(*kit.App) error {
			if separate != copied.IsZero() {
				return action.Inputf("add either --copied-at, if the database is a clone, or --separate, if it never was a copy")
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			return makeShard(ctx, a, copied)
		},
	}
	c.InstantVar(&copied, "copied-at", "a `time` after the last row that came with the copy, and before the clone's first own row")
	c.BoolVar(&separate, "separate", false, "the database never was a copy of the other")
	return c
}

// Sharded is what making a database a shard of its own has changed, or would.
type Sharded struct {
	action.Outcome
	databases.Renamed
}

// makeShard gives the database a name of its own. copiedAt is when it was cloned, or zero if it never was a copy.
func makeShard(ctx context.Context, a *kit.App, copiedAt time.Time) error {
	all, own, err := listed(a.DB)
	if err != nil {
		return err
	}
	r := &databases.Rename{Database: own, All: all, CopiedAt: copiedAt}
	plan, err := r.Plan(ctx)
	if err != nil {
		return err
	}
	words := "separate from " + plan.Twin
	next := ""
	if !copiedAt.IsZero() {
		words = "cloned from " + plan.Twin + " at " + copiedAt.UTC().Format(time.RFC3339Nano)
		next = " If weir doctor says that this database is a copy, run weir adopt for it."
	}
	a.Action.Show(words, plan.Name)
	err = a.Action.Do(func() error {
		if err := r.Prepare(ctx); err != nil {
			return err
		}
		return a.Action.Commit(ctx, a.DB, words, func(tx pgx.Tx) error { return r.Do(ctx, tx) })
	})
	if err != nil {
		return err
	}
	if a.Action.Done {
		_ = databases.Check(ctx, all, 5*time.Second) // only saves the wait for the comparing relay
	}
	w := a.Result(Sharded{Outcome: a.Action.Outcome, Renamed: plan})
	printSharded(w, plan, copiedAt.IsZero())
	a.Conclude(w, "The database has the name %s now.%s", plan.Name, next)
	return nil
}

func printSharded(w kit.Text, s databases.Renamed, separate bool) {
	switch {
	case !separate:
		w.Say("The clone deletes %s and %s, since %s bills the usage from before the copy. The clone bills only the %s "+
			"written in it since.",
			units.Plural(s.Windows, "window"), units.Plural(s.Items, "item"), s.Twin, units.Plural(s.Rows, "row"))
		if s.Sent > 0 {
			w.Say("WARNING: the clone has sent %s under its original's identifiers. Run weir reconcile afterwards, and correct the hours that differ.",
				units.Plural(s.Sent, "item"))
		}
	case len(s.Lost) == 0:
		w.Say("The database keeps its usage. None of its items has the same identifier as an item in %s.", s.Twin)
	default:
		t := w.Table("DATABASE", "ITEM", "TENANT", "NOT BILLED")
		for _, l := range s.Lost {
			t.Row(l.Database, l.Item, l.TenantKey, l.Payload)
		}
		t.Print()
		w.Say("These items weren't billed, because the other database had already sent the same identifiers. Keep this " +
			"list, and enqueue the usage that weir reconcile shows as still missing. Do that only once, although those " +
			"hours still differ afterwards. Don't also use --bill-shortfalls, which would bill the usage twice.")
	}
}
