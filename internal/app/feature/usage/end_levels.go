package usage

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// endLevelsCommand returns weir usage end-levels, which ends the held levels of a meter that has left the settings.
func endLevelsCommand() *kit.Command {
	return &kit.Command{
		Use:   "end-levels METER",
		Short: "End all levels of a meter that you have removed",
		Long: `End all levels, such as seats or storage, of a meter that you have removed from usage.meters. This is
for time_weighted meters, and for those with repeat: true. While no relay has the meter, weir keeps its
levels without billing them. This command ends them at the time when billing stopped. It can't be undone.
If you add the meter again, only levels that are dated after that end count.

The preview shows the end and prints a token. --yes --token --reason ends the levels.`,
		Example: `  weir usage end-levels storage`,
		Args:    cobra.ExactArgs(1),
		Confirm: action.Signed,
		Run:     endLevels,
	}
}

func endLevels(ctx context.Context, a *kit.App) error {
	meter := a.Args[0]
	ended, err := action.TryList(ctx, &a.Action, a.DB, "meter "+meter, func(tx pgx.Tx) ([]count.EndedLevels, error) {
		return count.EndLevels(ctx, tx, meter)
	})
	if err != nil {
		return err
	}
	if len(ended.Changes) == 0 {
		return fmt.Errorf("meter %s has no levels that wait to be ended. Either they have ended already, or a relay "+
			"still has the meter: then remove it from usage.meters, and restart all relays first", meter)
	}
	w := a.Result(ended)
	t := w.Table("METER", "AGGREGATE", "LEVELS END AT")
	for _, e := range ended.Changes {
		t.Row(e.Meter, e.Aggregate, e.At)
	}
	t.Print()
	a.Conclude(w, "These levels have ended.")
	return nil
}
