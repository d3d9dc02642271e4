package usage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func correctCommand() *kit.Command {
	var m count.WrongMaximum
	var at, to, enqueued string
	c := &kit.Command{
		Use:   "correct --tenant TENANT --meter METER --at TIME --to VALUE",
		Short: "Lower a maximum that a wrong row has raised",
		Long: `Lower the maximum of a meter with the aggregate max, after a wrong row has raised it. weir sends the
difference, and bills later values above the corrected one as usual. To correct a sum,
a count or a level, insert another row instead.

The preview shows the correction and prints a token. --yes --token --reason applies it.`,
		Example: `  weir usage correct --tenant acme --meter seats --at 2026-03-10T12:00:00Z --to 12`,
		Confirm: action.Signed,
		Check: func(*kit.App) (err error) {
			if m.TenantKey == "" || m.Meter == "" {
				return action.Inputf("name the series: add --tenant and --meter")
			}
			if m.At, err = time.Parse(time.RFC3339, at); err != nil {
				return action.Inputf("--at %q: write the time of the wrong row, as in 2026-03-01T14:00:00Z", at)
			}
			var ok bool
			if m.To, ok = plainDecimal(to); !ok || m.To.IsNegative() {
				return action.Inputf("--to %q: write the highest true value, 0 or more, as in 12.5", to)
			}
			if m.Enqueued, ok = plainDecimal(enqueued); !ok || m.Enqueued.IsPositive() {
				return action.Inputf("--enqueued %q: write the negative value of your own item, as in -990", enqueued)
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			words := fmt.Sprintf("tenant %s, meter %s, at %s, to %s", m.TenantKey, m.Meter, kit.Time(m.At), m.To)
			if len(m.Dimensions) > 0 {
				words += ", dimensions " + strings.TrimPrefix(fmt.Sprint(m.Dimensions), "map")
			}
			if !m.Enqueued.IsZero() {
				words += ", enqueued by hand " + m.Enqueued.String()
			}
			fix, err := action.TryList(ctx, &a.Action, a.DB, words, func(tx pgx.Tx) ([]count.Lowered, error) {
				lowered, err := count.LowerMaximum(ctx, tx, m)
				var peaks []string
				for _, l := range lowered {
					peaks = append(peaks, "a maximum of "+l.Was+" became "+l.To)
				}
				a.Action.Note(action.Effect{Count: int64(len(lowered)), Outcome: "corrected", Usage: strings.Join(peaks, ", ")})
				return lowered, err
			})
			if errors.Is(err, count.ErrNoMaximum) {
				err = fmt.Errorf("%w: weir usage series shows the series of meters with the aggregate max", err)
			}
			if err != nil {
				return err
			}
			w := a.Result(fix)
			t := w.Table("SOURCE", "WINDOW FROM", "MAXIMUM", "CORRECTED")
			for _, l := range fix.Changes {
				t.Row(l.Source, l.From, l.Was, l.To)
			}
			t.Print()
			a.Conclude(w, "The maximum is corrected. A relay sends the difference.")
			if fix.Done && a.Settings.Several() {
				w.Say("If the tenant has moved in this period, correct it in its other databases too, without --enqueued.")
			}
			return nil
		},
	}
	c.StringVar(&m.TenantKey, "tenant", "", "`tenant_key` of the wrong row; required")
	c.StringVar(&m.Meter, "meter", "", "`meter` of the wrong row; required")
	c.StringToStringVar(&m.Dimensions, "dimension", nil, "`name=value` of each of the meter's dimensions that the row has; repeatable")
	c.StringVar(&at, "at", "", "`time` of the wrong row, as in 2026-03-01T14:00:00Z; required")
	c.StringVar(&to, "to", "", "highest true `value` of the row's window so far; required")
	c.StringVar(&enqueued, "enqueued", "0", "negative `value` that you have already enqueued as a correction")
	return c
}

// plainDecimal parses a value within the limits of weir.usage.
func plainDecimal(text string) (decimal.Decimal, bool) {
	d, err := decimal.NewFromString(text)
	return d, err == nil && d.Exponent() >= -20 && d.NumDigits()+int(d.Exponent()) <= 30
}
