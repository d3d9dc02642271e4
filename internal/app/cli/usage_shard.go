package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

func (a *app) usageShardCommand() *cobra.Command {
	var f fence
	var copied string
	var separate bool
	c := &cobra.Command{
		Use:   "shard --database LABEL {--copied-at TIME | --separate}",
		Short: "Give a database a name of its own, if another one has the same",
		Long: `Give a database a name of its own, so that its windows get other identifiers than those of the
database that has the same name. This can't be undone.

With --copied-at, the database is a clone. It deletes the windows and items that it has inherited,
which its original bills, and counts its own rows again. Run this as the owner of the schema.

With --separate, the database never was a copy, and keeps all its usage. The preview lists the
items that weren't billed because the other database had sent their identifiers.

The preview prints a token. --yes --token --reason renames the database.`,
		Example: `  weir usage shard --database eu2 --copied-at 2026-03-01T14:00:00Z
  weir usage shard --database us --separate`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if err := f.confirmed("usage shard"); err != nil {
				return err
			}
			if separate == (copied != "") {
				return usagef("add either --copied-at, if the database is a clone, or --separate, if it never was a copy")
			}
			var at time.Time
			if !separate {
				if at, err = time.Parse(time.RFC3339, copied); err != nil || at.IsZero() {
					return usagef("--copied-at %q: write a time as in 2026-03-01T14:00:00Z", copied)
				}
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				s, err := db.MakeShard(ctx, at, admin.Confirmation{Token: f.token, By: f.by})
				if err != nil {
					return err
				}
				return a.emit(s, func(w io.Writer) {
					printSharded(w, s, separate)
					switch {
					case !s.Done:
						fmt.Fprintf(w, "Nothing was changed. To do it:\n  %s\n", a.again(s.Token, &f))
					case separate:
						fmt.Fprintf(w, "The database has the name %s now.\n", s.Name)
					default:
						fmt.Fprintf(w, "The database has the name %s now. If weir doctor says that it is a copy, run weir adopt for it.\n", s.Name)
					}
				})
			})
		},
	}
	f.flags(c.Flags())
	f.byFlags(c.Flags())
	c.Flags().StringVar(&copied, "copied-at", "", "a `time` after the last row that came with the copy, and before the clone's first own row")
	c.Flags().BoolVar(&separate, "separate", false, "the database never was a copy of the other")
	return c
}

func printSharded(w io.Writer, s *admin.Sharded, separate bool) {
	switch {
	case !separate:
		fmt.Fprintf(w, "The clone deletes %s and %s: %s bills what they had before the copy. It bills its own %s.\n",
			units.Plural(int(s.Windows), "window"), units.Plural(int(s.Items), "item"), s.Twin, units.Plural(int(s.Rows), "row"))
		if s.Sent > 0 {
			fmt.Fprintf(w, "WARNING: the clone has sent %s under its original's identifiers. Run weir reconcile afterwards, and correct the hours that differ.\n",
				units.Plural(int(s.Sent), "item"))
		}
	case len(s.Lost) == 0:
		fmt.Fprintf(w, "The database keeps its usage. None of its items has the identifier of one in %s.\n", s.Twin)
	default:
		var rows [][]string
		for _, l := range s.Lost {
			rows = append(rows, []string{l.Database, fmt.Sprint(l.Item), sanitize.Line(l.TenantKey), sanitize.Line(l.Payload)})
		}
		table(w, []string{"DATABASE", "ITEM", "TENANT", "NOT BILLED"}, rows)
		fmt.Fprintln(w, "The other database had sent these items' identifiers. Keep this list, and enqueue what weir reconcile shows to be still missing.")
	}
}
