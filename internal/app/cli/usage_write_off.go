package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/usage/count"
)

func (a *app) usageWriteOffCommand() *cobra.Command {
	var f fence
	var filter count.HeldFilter
	var before string
	c := &cobra.Command{
		Use:   "write-off",
		Short: "Give up held usage that won't be billed",
		Long: `Give up held usage that won't be billed, or that you have billed by hand. This can't be undone. Usage
that arrives later is still billed, or held again.

The preview shows the usage and prints a token. --yes --token --reason writes it off.`,
		Example: `  weir usage write-off --tenant trial-17 --held no_customer
  weir usage write-off --meter tokns --before 2026-03-01T00:00:00Z`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if err := f.confirmed("usage write-off"); err != nil {
				return err
			}
			if filter == (count.HeldFilter{}) {
				return usagef("nothing is selected: add --tenant, --meter or --held")
			}
			if before != "" {
				if filter.Before, err = time.Parse(time.RFC3339, before); err != nil {
					return usagef("--before %q: write a time as in 2026-03-01T14:00:00Z", before)
				}
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				fix, err := db.WriteOffUsage(ctx, filter, admin.Confirmation{Token: f.token, By: f.by})
				if err != nil {
					return err
				}
				if len(fix.Changes) == 0 {
					return errors.New("no held usage fits: weir usage status lists the meters and reasons")
				}
				return a.emit(fix, func(w io.Writer) {
					var rows [][]string
					for _, off := range fix.Changes {
						rows = append(rows, []string{sanitize.Line(off.TenantKey), sanitize.Line(off.Meter), off.Held, fmt.Sprint(off.Windows), off.Amount})
					}
					table(w, []string{"TENANT", "METER", "HELD", "WINDOWS", "NOT BILLED"}, rows)
					if fix.Done {
						fmt.Fprintln(w, "This usage is written off.")
						return
					}
					fmt.Fprintf(w, "Nothing was changed. To do it:\n  %s\n", a.again(fix.Token, &f))
				})
			})
		},
	}
	f.flags(c.Flags())
	f.byFlags(c.Flags())
	c.Flags().StringVar(&filter.TenantKey, "tenant", "", "only this `tenant_key`")
	c.Flags().StringVar(&filter.Meter, "meter", "", "only this `meter`")
	c.Flags().StringVar(&filter.Held, "held", "", "only usage that is held for this `cause`, as weir usage status names it")
	c.Flags().StringVar(&before, "before", "", "only windows that begin before this `time`, as in 2026-03-01T14:00:00Z")
	return c
}
