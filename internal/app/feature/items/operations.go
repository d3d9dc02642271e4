package items

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// operationsCommand returns weir operations, which prints the record.
func operationsCommand() *kit.Command {
	var f action.ActFilter
	var l listing
	c := &kit.Command{
		Use:   "operations [NUMBER]",
		Short: "List who did what to items, hours and usage, and why",
		Long: `List the actions that people have confirmed, in a shell or in the console, newest first. An action
that has billed or given up usage shows the amount and the tenants. Its counts are then of rows,
windows or invoice lines, instead of items.

With a NUMBER, show that operation and the items that it skipped. To list the items that it
changed, run weir list --operation NUMBER.`,
		Example: `  weir operations --actor ann
  weir operations --item 4711
  weir operations --format csv > operations.csv`,
		Args: cobra.MaximumNArgs(1),
		Check: func(a *kit.App) (err error) {
			if f.Limit, err = l.resolve(a); err != nil {
				return err
			}
			if len(a.Args) == 1 {
				if f.ID, err = strconv.ParseInt(a.Args[0], 10, 64); err != nil || f.ID < 1 {
					return action.Inputf("%q: write the number of an operation", a.Args[0])
				}
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			acts, err := action.Acts(ctx, a.DB, f)
			switch {
			case err != nil:
				return err
			case f.ID != 0 && len(acts) == 0:
				return fmt.Errorf("there is no operation %d: weir operations lists them", f.ID)
			case l.format != "":
				return admin.ExportActs(a.Stdout, l.format, acts)
			}
			printActs(a, acts, f)
			return nil
		},
	}
	c.StringVar(&f.Actor, "actor", "", "only operations that the person with this `name` previewed or confirmed")
	c.Int64Var(&f.Item, "item", 0, "only operations that changed the item with this `id`")
	c.Int64Var(&f.Before, "before", 0, "only operations with a `number` below this one")
	l.flags(c)
	return c
}

func printActs(a *kit.App, acts []*action.Act, f action.ActFilter) {
	if len(acts) == 0 {
		a.Stderr.Say("No operations match.")
		return
	}
	t := a.Stdout.Table("NUMBER", "AT", "WHO", "ACT", "ON", "ASKED", "DONE", "LEFT", "REASON", "PREVIEW")
	for _, act := range acts {
		who, done := act.Actor, fmt.Sprint(act.Done)
		if act.LookedBy != who {
			who += " (preview: " + act.LookedBy + ")"
		}
		if act.FinishedAt == nil {
			done += " so far"
		}
		t.Row(act.ID, act.At, who, act.Action, act.Selection,
			act.Asked, done, act.Left, act.Reason, act.Token)
	}
	t.Print()
	if f.ID != 0 {
		printLeft(a.Stdout, acts[0], len(acts[0].LeftItems))
	} else if len(acts) == f.Limit {
		a.Stderr.Say("For older ones, add --before %d.", acts[len(acts)-1].ID)
	}
}

func printLeft(w kit.Text, act *action.Act, most int) {
	if act.Left == 0 {
		return
	}
	w.Say("Left unchanged: %s. weir skips items that have changed since the preview, or that the database refuses to "+
		"change.", units.Plural(act.Left, "item"))
	for _, item := range act.LeftItems[:min(most, len(act.LeftItems))] {
		w.Say("  item %d: %s", item.ID, item.Now)
	}
	printMore(w, act.Left-most)
}
