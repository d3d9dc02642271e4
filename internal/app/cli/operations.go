package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// operationsCommand returns weir operations, which prints the record.
func (a *app) operationsCommand() *cobra.Command {
	var f machine.ActFilter
	var l listing
	c := &cobra.Command{
		Use:   "operations [NUMBER]",
		Short: "List who did what to items and hours, and why",
		Long: `List the actions that people have confirmed, in a shell or in the console, newest first.

With a NUMBER, show that operation and the items that it skipped. To list the items that it
changed, run weir list --operation NUMBER.`,
		Example: `  weir operations --actor ann
  weir operations --item 4711
  weir operations --format csv > operations.csv`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if f.Limit, err = l.resolve(c, a.json); err != nil {
				return err
			}
			if len(args) == 1 {
				if f.ID, err = strconv.ParseInt(args[0], 10, 64); err != nil || f.ID < 1 {
					return usagef("%q: write the number of an operation", args[0])
				}
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				acts, err := machine.Acts(ctx, db, f)
				switch {
				case err != nil:
					return err
				case f.ID != 0 && len(acts) == 0:
					return fmt.Errorf("there is no operation %d: weir operations lists them", f.ID)
				case l.format != "":
					return admin.ExportActs(a.stdout, l.format, acts)
				}
				a.printActs(acts, f)
				return nil
			})
		},
	}
	flags := c.Flags()
	flags.StringVar(&f.Actor, "actor", "", "only operations that the person with this `name` previewed or confirmed")
	flags.Int64Var(&f.Item, "item", 0, "only operations that changed the item with this `id`")
	flags.Int64Var(&f.Before, "before", 0, "only operations with a `number` below this one")
	l.flags(c)
	return c
}

func (a *app) printActs(acts []*machine.Act, f machine.ActFilter) {
	if len(acts) == 0 {
		fmt.Fprintln(a.stderr, "No operations match.")
		return
	}
	var rows [][]string
	for _, act := range acts {
		who, done := act.Actor, fmt.Sprint(act.Done)
		if act.LookedBy != who {
			who += " (preview: " + act.LookedBy + ")"
		}
		if act.FinishedAt == nil {
			done += " so far"
		}
		rows = append(rows, []string{fmt.Sprint(act.ID), act.At.UTC().Format(time.RFC3339), who, act.Action, act.Selection,
			fmt.Sprint(act.Asked), done, fmt.Sprint(act.Left), act.Reason, act.Token})
	}
	table(a.stdout, []string{"NUMBER", "AT", "WHO", "ACT", "ON", "ASKED", "DONE", "LEFT", "REASON", "PREVIEW"}, rows)
	if f.ID != 0 {
		printLeft(a.stdout, acts[0], len(acts[0].LeftItems))
	} else if len(acts) == f.Limit {
		fmt.Fprintf(a.stderr, "For older ones, add --before %d.\n", acts[len(acts)-1].ID)
	}
}

func printLeft(w io.Writer, act *machine.Act, most int) {
	if act.Left == 0 {
		return
	}
	fmt.Fprintf(w, "Left unchanged, because the database refused or they had changed since the preview: %s.\n", units.Plural(act.Left, "item"))
	for _, item := range act.LeftItems[:min(most, len(act.LeftItems))] {
		fmt.Fprintf(w, "  item %d: %s\n", item.ID, item.Now)
	}
	printMore(w, act.Left-most)
}
