package usage

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func writeOffCommand() *kit.Command {
	var filter count.HeldFilter
	c := &kit.Command{
		Use:   "write-off",
		Short: "Give up held usage that won't be billed",
		Long: `Give up held usage that won't be billed, or that you have billed by hand. This can't be undone. Usage
that arrives later is still billed, or held again.

The preview shows the usage and prints a token. --yes --token --reason writes it off.`,
		Example: `  weir usage write-off --tenant trial-17 --held no_customer
  weir usage write-off --meter tokns --before 2026-03-01T00:00:00Z`,
		Confirm: action.Signed,
		Check: func(*kit.App) error {
			if filter.TenantKey+filter.Meter+filter.Held == "" {
				return action.Inputf("nothing is selected: add --tenant, --meter or --held")
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			words := action.Selection("tenant", filter.TenantKey, "meter", filter.Meter, "held as", filter.Held)
			if !filter.Before.IsZero() {
				words += ", before " + units.Time(filter.Before)
			}
			fix, err := action.TryList(ctx, &a.Action, a.DB, words, func(tx pgx.Tx) ([]count.WrittenOff, error) {
				writtenOff, err := count.WriteOff(ctx, tx, filter)
				var parts []unbilled.Part
				for _, off := range writtenOff {
					parts = append(parts, unbilled.PartOf(off.Meter, off.TenantKey, off.Amount, off.Windows))
				}
				a.Action.Note(unbilled.Effect("written off", parts))
				return writtenOff, err
			})
			if err != nil {
				return err
			}
			if len(fix.Changes) == 0 {
				return errors.New("no held usage matches: weir usage status lists the meters that have held usage, and " +
					"the reasons")
			}
			w := a.Result(fix)
			t := w.Table("TENANT", "METER", "HELD", "WINDOWS", "NOT BILLED")
			for _, off := range fix.Changes {
				t.Row(off.TenantKey, off.Meter, off.Held, off.Windows, off.Amount)
			}
			t.Print()
			a.Conclude(w, "This usage is written off.")
			return nil
		},
	}
	c.StringVar(&filter.TenantKey, "tenant", "", "only this `tenant_key`")
	c.StringVar(&filter.Meter, "meter", "", "only this `meter`")
	c.StringVar(&filter.Held, "held", "", "only usage that is held for this `cause`, as weir usage status names it")
	c.InstantVar(&filter.Before, "before", "only windows that begin before this `time`, as in 2026-03-01T14:00:00Z")
	return c
}
