package usage

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// modeCommand returns weir usage mode, which changes the mode in which meters are billed.
func modeCommand() *kit.Command {
	return &kit.Command{
		Use:   "mode live|test [METER...]",
		Short: "Bill meters of raw usage in live mode, or in test mode",
		Long: `Bill meters of raw usage in live mode, or in test mode: all of them, or those that you name.

A meter's mode is set by the key of the first relay that is configured with the meter. Changing
the key doesn't change the mode: a relay with a key of the other mode reports the mismatch, and
leaves that meter's usage to relays that can send it. So run this command when you go live.

The preview shows the usage that the new mode would bill: windows without an item, and rows that
no relay has counted yet. It prints a token, and --yes --token applies the change.`,
		Example: `  weir usage mode live
  weir usage mode test tokens`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || !slices.Contains([]string{"live", "test"}, args[0]) {
				return action.Inputf("name the mode: weir usage mode live, or weir usage mode test")
			}
			return nil
		},
		Confirm: action.MaySign,
		Run:     setMode,
	}
}

// MeterModes are the meters whose mode was changed, or would be.
type MeterModes struct {
	action.Outcome
	Meters []MeterMode `json:"meters"`
}

// MeterMode is a meter whose mode changes, with the usage that is billed in the new one.
type MeterMode struct {
	count.Moved
	UncountedRows int64 `json:"uncounted_rows"` // they are in no window yet
}

// savepoints begins its transactions within another one.
type savepoints struct{ pgx.Tx }

func (s savepoints) BeginTx(ctx context.Context, _ pgx.TxOptions) (pgx.Tx, error) {
	return s.Begin(ctx)
}

func setMode(ctx context.Context, a *kit.App) error {
	mode := a.Args[0]
	// Before the windows: a row that is counted in between is shown twice, not missed.
	uncounted, err := count.ReadUncounted(ctx, a.DB)
	if err != nil {
		return err
	}
	meters := []MeterMode{}
	var rows int64
	selection := cmp.Or(strings.Join(a.Args[1:], ", "), "all meters") + " to " + mode
	err = a.Action.Try(ctx, a.DB, selection, func(tx pgx.Tx) error {
		moved, err := count.SetMode(ctx, savepoints{tx}, mode, a.Args[1:], func([]count.Moved) bool { return true })
		// The number of rows changes with every pass, so the token covers only whether there is usage.
		var used []bool
		for _, m := range moved {
			n := uncounted[m.Meter]
			meters = append(meters, MeterMode{Moved: m, UncountedRows: n})
			used = append(used, m.Windows+n > 0)
			rows += n
		}
		a.Action.Show(mode, moved, used)
		return err
	})
	if errors.Is(err, count.ErrUnknownMeter) {
		return action.Inputf("%w", err)
	}
	if err != nil {
		return err
	}
	w := a.Result(MeterModes{Outcome: a.Action.Outcome, Meters: meters})
	t := w.Table("METER", "FROM", "TO", "WINDOWS TO BILL", "UNCOUNTED ROWS")
	for _, m := range meters {
		t.Row(m.Meter, m.From, mode, m.Windows, m.UncountedRows)
	}
	t.PrintOr("There is nothing to change: every selected meter is already billed in %s mode.", mode)
	if !a.Action.Done && rows > 0 {
		w.Say("The rows that aren't counted yet will be billed in %s mode too. To bill them in the meter's present mode "+
			"instead, first let a relay send them with an API key of the present mode.", mode)
	}
	if len(meters) > 0 {
		a.Conclude(w, "")
	}
	return nil
}
