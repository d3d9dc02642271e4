package usage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func flushCommand() *kit.Command {
	var tenant string
	var patience time.Duration
	c := &kit.Command{
		Use:   "flush --tenant TENANT",
		Short: "Enqueue all usage of a tenant now",
		Long: `Enqueue all usage of a tenant now, including windows that are still open. Do this before you
cancel a subscription or change a price.

A relay must be running. The command returns when all usage committed before it started is in
the outbox. Then wait until weir list --tenant TENANT shows the items as accepted. The command
fails if weir doesn't know the tenant. Without meters, there is nothing to flush.`,
		Example: `  weir usage flush --tenant acme`,
		Check: func(*kit.App) error {
			if tenant == "" {
				return action.Inputf("no tenant is given: add --tenant")
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			switch metered, err := mayHaveMeters(ctx, a); {
			case err != nil:
				return err
			case !metered:
				return flushNothing(ctx, a, tenant)
			}
			held, err := pass.Flush(ctx, a.DB, tenant, patience)
			if err != nil {
				return err
			}
			switch known, err := report.KnowsTenant(ctx, a.DB, tenant); {
			case pgerr.Missing(err):
				fmt.Fprintln(a.Screen, "This role may not read counted usage, so weir can't check that the tenant exists.")
			case err != nil:
				return err
			case !known && held == 0:
				return fmt.Errorf("nothing was flushed: tenant %q has no usage, no customer and no billing period: "+
					"check its tenant_key with weir usage series", tenant)
			}
			progress, _ := report.ReadProgress(ctx, a.DB) // the role need not read usage
			for _, s := range progress.Sources {
				if s.Problem != "" {
					fmt.Fprintf(a.Screen, "This flush may have missed rows of %s: %s.\n", s.Relation(), sanitize.Line(s.Problem))
				}
			}
			w := a.Result(map[string]any{"tenant": tenant, "held": held})
			switch {
			case held == 0:
				w.Say("All usage of %s that was committed before this command is in the outbox.", tenant)
			case len(a.Settings.Usage.Tables) > 0:
				w.Say("%d of the windows or changed rows of %s are held, so their usage wasn't enqueued. weir usage "+
					"status and weir queue say why. All other usage is in the outbox.", held, tenant)
			default:
				w.Say("weir holds %s of %s, so that usage wasn't enqueued. weir usage status says why. All other "+
					"usage is in the outbox.", units.Plural(held, "window"), tenant)
			}
			return kit.Findings(held)
		},
	}
	c.StringVar(&tenant, "tenant", "", "`tenant_key` whose usage is enqueued; required")
	c.DurationVar(&patience, "wait", time.Minute, "how long to wait for a relay")
	return c
}

// mayHaveMeters reports whether a relay may count usage, and so answer a request for a flush. The settings count too,
// since a relay that is starting has yet to store their meters.
func mayHaveMeters(ctx context.Context, a *kit.App) (bool, error) {
	if len(a.Settings.Usage.Meters) > 0 {
		return true, nil
	}
	stored, err := count.HasMeters(ctx, a.DB)
	if pgerr.Missing(err) { // a producer may flush, but not read the meters
		return true, nil
	}
	return stored, err
}

// flushNothing answers a flush where there are no meters. It fails if raw usage waits for one.
func flushNothing(ctx context.Context, a *kit.App, tenant string) error {
	uncounted, err := count.Uncounted(ctx, a.DB, nil)
	if err != nil {
		return err
	}
	if uncounted {
		return errors.New("nothing was flushed: there is raw usage, but no meter: add usage.meters to the settings, and restart the relays")
	}
	w := a.Result(map[string]any{"tenant": tenant, "held": 0})
	w.Say("There is nothing to flush: weir has no meters, and sends the items that you enqueue without waiting.")
	return nil
}
