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
		Long: `End all levels of a time_weighted or repeated meter that you have removed from usage.meters. While no
relay has the meter, weir holds its levels. This ends them where billing stopped, and can't be undone.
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
		return fmt.Errorf("no levels of %s are held: unless they have ended already, "+
			"remove the meter from usage.meters, and restart all relays first", meter)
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
