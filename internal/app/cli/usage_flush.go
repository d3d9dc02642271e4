package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/usage/count"
)

func (a *app) usageFlushCommand() *cobra.Command {
	var tenant string
	var patience time.Duration
	c := &cobra.Command{
		Use:   "flush --tenant TENANT",
		Short: "Enqueue all usage of a tenant now",
		Long: `Enqueue all usage of a tenant now, including windows that are still open. Do this before you
cancel a subscription or change a price.

A relay must be running. The command returns when all usage committed before it started is in
the outbox. Then wait until weir list --tenant TENANT shows the items as accepted. The command
fails if weir doesn't know the tenant.`,
		Example: `  weir usage flush --tenant acme`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if tenant == "" {
				return usagef("no tenant is given: add --tenant")
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				held, err := count.Flush(ctx, db, tenant, patience)
				if err != nil {
					return err
				}
				switch known, err := count.KnowsTenant(ctx, db, tenant); {
				case pgerr.Missing(err):
					fmt.Fprintln(a.screen, "This role may not read counted usage, so weir can't check that the tenant exists.")
				case err != nil:
					return err
				case !known:
					return fmt.Errorf("nothing was flushed: tenant %q has no usage, no customer and no edge: check its tenant_key with weir usage series", tenant)
				}
				progress, _ := count.ReadProgress(ctx, db) // the role need not read usage
				for _, s := range progress.Sources {
					if s.Problem != "" {
						fmt.Fprintf(a.screen, "This flush may lack rows of %s: %s.\n", s.Relation(), sanitize.Line(s.Problem))
					}
				}
				if err := a.emit(map[string]any{"tenant": tenant, "held": held}, func(w io.Writer) {
					if held > 0 {
						fmt.Fprintf(w, "%s of %s held: weir usage status says why. All other usage is in the outbox.\n", units.Plural(held, "window"), tenant)
						return
					}
					fmt.Fprintf(w, "All usage of %s that was committed before is in the outbox.\n", tenant)
				}); err != nil {
					return err
				}
				return findings(held)
			})
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "`tenant_key` whose usage is enqueued; required")
	c.Flags().DurationVar(&patience, "wait", time.Minute, "how long to wait for a relay")
	return c
}
