package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/shopspring/decimal"
	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/usage/count"
)

func (a *app) usageCorrectCommand() *cobra.Command {
	var f fence
	var m count.WrongMaximum
	var at, to, enqueued string
	c := &cobra.Command{
		Use:   "correct --tenant TENANT --meter METER --at TIME --to VALUE",
		Short: "Lower a maximum that a wrong row has raised",
		Long: `Lower the maximum of a meter with the aggregate max, after a wrong row has raised it. weir sends the
difference, and bills later values above the corrected one as usual. To correct a sum,
a count or a level, insert another row instead.

The preview shows the correction and prints a token. --yes --token --reason applies it.`,
		Example: `  weir usage correct --tenant acme --meter seats --at 2026-03-10T12:00:00Z --to 12`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if err := f.confirmed("usage correct"); err != nil {
				return err
			}
			if m.TenantKey == "" || m.Meter == "" {
				return usagef("name the series: add --tenant and --meter")
			}
			if m.At, err = time.Parse(time.RFC3339, at); err != nil {
				return usagef("--at %q: write the time of the wrong row, as in 2026-03-01T14:00:00Z", at)
			}
			var ok bool
			if m.To, ok = plainDecimal(to); !ok || m.To.IsNegative() {
				return usagef("--to %q: write the highest true value, 0 or more, as in 12.5", to)
			}
			if m.Enqueued, ok = plainDecimal(enqueued); !ok || m.Enqueued.IsPositive() {
				return usagef("--enqueued %q: write the negative value of your own item, as in -990", enqueued)
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				fix, err := db.CorrectMaximum(ctx, m, admin.Confirmation{Token: f.token, By: f.by})
				if err != nil {
					return err
				}
				return a.emit(fix, func(w io.Writer) {
					var rows [][]string
					for _, l := range fix.Changes {
						rows = append(rows, []string{l.Source, l.From.UTC().Format(time.RFC3339), l.Was, l.To})
					}
					table(w, []string{"SOURCE", "WINDOW FROM", "MAXIMUM", "CORRECTED"}, rows)
					if fix.Done {
						fmt.Fprintln(w, "The maximum is corrected. A relay sends the difference.")
						if db.Settings.Several() {
							fmt.Fprintln(w, "If the tenant has moved in this period, correct it in its other databases too, without --enqueued.")
						}
						return
					}
					fmt.Fprintf(w, "Nothing was changed. To do it:\n  %s\n", a.again(fix.Token, &f))
				})
			})
		},
	}
	f.flags(c.Flags())
	f.byFlags(c.Flags())
	c.Flags().StringVar(&m.TenantKey, "tenant", "", "`tenant_key` of the wrong row; required")
	c.Flags().StringVar(&m.Meter, "meter", "", "`meter` of the wrong row; required")
	c.Flags().StringToStringVar(&m.Dimensions, "dimension", nil, "`name=value` of each of the meter's dimensions that the row has; repeatable")
	c.Flags().StringVar(&at, "at", "", "`time` of the wrong row, as in 2026-03-01T14:00:00Z; required")
	c.Flags().StringVar(&to, "to", "", "highest true `value` of the row's window so far; required")
	c.Flags().StringVar(&enqueued, "enqueued", "0", "negative `value` that you have already enqueued as a correction")
	return c
}

// plainDecimal parses a value within the limits of weir.usage.
func plainDecimal(text string) (decimal.Decimal, bool) {
	d, err := decimal.NewFromString(text)
	return d, err == nil && d.Exponent() >= -20 && d.NumDigits()+int(d.Exponent()) <= 30
}
