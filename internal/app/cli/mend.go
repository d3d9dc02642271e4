package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/units"
)

// mendCommand returns weir mend, which completes items that have lost one of their two rows.
func (a *app) mendCommand() *cobra.Command {
	var f fence
	c := &cobra.Command{
		Use:   "mend",
		Short: "Find and fix items that have lost one of their two rows",
		Long: `Find and fix items that have lost one of their two rows. Every item has a row in weir.outbox and
one in weir.deliveries. Logical replication, a restore or a disabled trigger can leave an item
with only one of them.

An item without a delivery row is never sent, so mend adds that row. If the item is older than 23
hours, an earlier copy of the database may have sent it, and Stripe may no longer recognise it.
Such items are quarantined as unstaged: decide with weir requeue or weir abandon. A delivery row
without an item has nothing to send, so mend removes it.

The preview counts the items and prints a token. --yes --token fixes them, unless they have changed.`,
		Example: `  weir mend`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.confirmed("mend"); err != nil {
				return err
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				m, err := db.Mend(ctx, f.token)
				if err != nil {
					return err
				}
				return a.emit(m, func(w io.Writer) { printMending(w, m, a.again(m.Token, &f)) })
			})
		},
	}
	f.flags(c.Flags())
	return c
}

func printMending(w io.Writer, m *admin.Mending, again string) {
	switch {
	case m.Unstaged+m.Orphaned == 0:
		fmt.Fprintln(w, "Every item has both its rows.")
	case m.Performed:
		fmt.Fprintf(w, "Added the delivery rows of %s, removed %s without an item.\n", units.Plural(int(m.Unstaged), "item"), units.Plural(int(m.Orphaned), "delivery row"))
	default:
		fmt.Fprintf(w, "Found %s without a delivery row, never sent, and %s without an item. Nothing was changed. To fix them:\n  %s\n",
			units.Plural(int(m.Unstaged), "item"), units.Plural(int(m.Orphaned), "delivery row"), again)
	}
}
