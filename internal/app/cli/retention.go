package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
)

// retentionCommand returns weir retention, which previews what relays remove by themselves.
func (a *app) retentionCommand() *cobra.Command {
	var list bool
	c := &cobra.Command{
		Use:   "retention",
		Short: "Show which items relays remove by themselves",
		Long: `Show each lane's retention rule, how many items are due for removal, and how many are old enough
but stay because they aren't confirmed. This changes nothing, so you can try a rule with --set
before you configure it.`,
		Example: `  weir retention
  weir retention --list --set lanes.stripe.keep=90d`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				if list {
					rules, _, err := db.Settings.RemovalsIn(ctx, db)
					if err != nil {
						return err
					}
					return a.listRemovable(ctx, db, rules...)
				}
				rules, err := db.Retention(ctx)
				if err != nil {
					return err
				}
				return a.emit(rules, func(w io.Writer) {
					if len(rules) == 0 {
						fmt.Fprintln(w, "No lane removes items.")
						return
					}
					var rows [][]string
					for _, r := range rules {
						rows = append(rows, []string{r.Lane, r.Remove, r.Keep, fmt.Sprint(r.Due), fmt.Sprint(r.Unconfirmed)})
					}
					table(w, []string{"LANE", "REMOVES", "AFTER", "DUE", "UNCONFIRMED"}, rows)
				})
			})
		},
	}
	c.Flags().BoolVar(&list, "list", false, "list the items that are due for removal")
	return c
}
