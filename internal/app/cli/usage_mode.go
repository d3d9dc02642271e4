package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// usageModeCommand returns weir usage mode, which changes the mode in which meters are billed.
func (a *app) usageModeCommand() *cobra.Command {
	var f fence
	c := &cobra.Command{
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
				return usagef("name the mode: weir usage mode live, or weir usage mode test")
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := f.confirmed("usage mode"); err != nil {
				return err
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				m, err := db.SetMeterMode(ctx, args[0], args[1:], f.token)
				if err != nil {
					return err
				}
				return a.emit(m, func(w io.Writer) {
					if len(m.Meters) == 0 {
						fmt.Fprintf(w, "No such meter is billed in another mode than %s.\n", args[0])
						return
					}
					var rows [][]string
					var uncounted int64
					for _, meter := range m.Meters {
						rows = append(rows, []string{sanitize.Line(meter.Meter), meter.From, args[0],
							fmt.Sprint(meter.Windows), fmt.Sprint(meter.UncountedRows)})
						uncounted += meter.UncountedRows
					}
					table(w, []string{"METER", "FROM", "TO", "WINDOWS TO BILL", "UNCOUNTED ROWS"}, rows)
					if !m.Done && uncounted > 0 {
						fmt.Fprintf(w, "Uncounted rows are billed in %s mode too. To bill them in the present mode, "+
							"first let a relay with that mode's key send them.\n", args[0])
					}
					if !m.Done {
						fmt.Fprintf(w, "Nothing was changed. To do it:\n  %s\n", a.again(m.Token, &f))
					}
				})
			})
		},
	}
	f.flags(c.Flags())
	return c
}
