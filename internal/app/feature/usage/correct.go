package usage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/event"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func correctCommand() *kit.Command {
	var m count.WrongMaximum
	var at, to, enqueued, id, source string
	c := &kit.Command{
		Use:   "correct --event ID | --tenant TENANT --meter METER --at TIME --to VALUE",
		Short: "Refund one event, or lower a maximum that a wrong row has raised",
		Long: `With --event, refund one event of a sum or count: a row of raw usage by its event_id, or an outbox
row by its subject_ref or identifier. weir records negative usage with the event's time and
dimensions. The preview says on which invoice the event is, and where the refund goes. An event is
refunded only once. If several events have the id, choose one with --tenant or --source.

With --meter, --at and --to, lower the maximum of a meter with the aggregate max, after a wrong row
has raised it. weir sends the difference, and bills later values above the corrected one as usual.
To correct a level, insert another row instead.

The preview shows the correction and prints a token. --yes --token --reason applies it.`,
		Example: `  weir usage correct --event req-7f3a
  weir usage correct --tenant acme --meter seats --at 2026-03-10T12:00:00Z --to 12`,
		Confirm: action.Signed,
		Check: func(a *kit.App) (err error) {
			if a.Changed("event") || a.Changed("source") {
				return checkRefund(a, id)
			}
			if m.TenantKey == "" || m.Meter == "" {
				return action.Inputf("to refund an event, add --event. To lower a maximum, add --tenant and --meter")
			}
			if m.At, err = time.Parse(time.RFC3339, at); err != nil {
				return action.Inputf("--at %q: write the time of the wrong row, as in 2026-03-01T14:00:00Z", at)
			}
			var ok bool
			if m.To, ok = plainDecimal(to); !ok || m.To.IsNegative() {
				return action.Inputf("--to %q: write the highest true value, 0 or more, as in 12.5", to)
			}
			if m.Enqueued, ok = plainDecimal(enqueued); !ok || m.Enqueued.IsPositive() {
				return action.Inputf("--enqueued %q: write the negative value of the correction that you have enqueued "+
					"yourself, as in -990", enqueued)
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			if id != "" {
				q := event.Query{ID: id, Tenant: m.TenantKey}
				if a.Changed("source") {
					q.Source = &source
				}
				return refund(ctx, a, q)
			}
			words := fmt.Sprintf("tenant %s, meter %s, at %s, to %s", m.TenantKey, m.Meter, units.Time(m.At), m.To)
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
				err = fmt.Errorf("%w: weir usage series shows the maxima that weir has counted", err)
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
				w.Say("If the tenant has moved between databases in this billing period, run this command in its other " +
					"databases too, without --enqueued.")
			}
			return nil
		},
	}
	c.StringVar(&id, "event", "", "`id` of the event to refund: its event_id, subject_ref or identifier")
	c.StringVar(&source, "source", "", "`source` under which that event_id was recorded, if several sources have it")
	c.StringVar(&m.TenantKey, "tenant", "", "`tenant_key` of the event or the wrong row; required for a maximum")
	c.StringVar(&m.Meter, "meter", "", "`meter` of the wrong row; required for a maximum")
	c.StringToStringVar(&m.Dimensions, "dimension", nil, "`name=value` of each of the meter's dimensions that the row has; repeatable")
	c.StringVar(&at, "at", "", "`time` of the wrong row, as in 2026-03-01T14:00:00Z; required for a maximum")
	c.StringVar(&to, "to", "", "highest correct `value` so far in the wrong row's window, by default its hour; required "+
		"for a maximum")
	c.StringVar(&enqueued, "enqueued", "0", "negative `value` that you have already enqueued as a correction")
	return c
}

// checkRefund checks the flags that go with --event.
func checkRefund(a *kit.App, id string) error {
	if strings.TrimSpace(id) == "" {
		return action.Inputf("name the event: add --event with its event_id or subject_ref")
	}
	for _, flag := range []string{"meter", "dimension", "at", "to", "enqueued"} {
		if a.Changed(flag) {
			return action.Inputf("--%s is for lowering a maximum, and --event refunds a whole event: leave one of them out", flag)
		}
	}
	return nil
}

// plainDecimal parses a value within the limits of weir.usage.
func plainDecimal(text string) (decimal.Decimal, bool) {
	d, err := decimal.NewFromString(text)
	return d, err == nil && d.Exponent() >= -20 && d.NumDigits()+int(d.Exponent()) <= 30
}
