package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/invoice"
)

const periodBound = "2006-01-02T15:04Z"

func lineFlags(c *Command, f *invoice.Filter) {
	c.StringVar(&f.Lane, "lane", "", "only this `lane`")
	c.StringVar(&f.Customer, "customer", "", "only this `customer`, by id or ingest alias")
	c.StringVar(&f.Invoice, "invoice", "", "only the invoice with this `id`")
	c.StringVar(&f.Meter, "meter", "", "only the meter with this `event_name`")
}

func invoicesLateCommand() *Command {
	var filter invoice.Filter
	c := &Command{
		Use:   "late",
		Short: "List usage that missed its invoice, and other unsettled differences",
		Long: `List usage that missed its invoice or is on no line, and all other differences that nobody
has settled, by customer. It shows what the latest comparison has stored, and makes no request.

UNBILLED is negative if the customer was billed too much. MISSED is the part that the provider
has accepted, which weir invoices carry can bill. The exit code is 3 if anything is listed.`,
		Example: "  weir invoices late --customer cus_42 --json",
		On:      FirstDatabase,
		Run: func(ctx context.Context, a *app) error {
			lines, err := a.DB.LateUsage(ctx, filter)
			if err != nil {
				return err
			}
			out, absent := map[string]any{"lines": lines}, a.DB.Comparable(ctx)
			if absent != nil {
				absent = fmt.Errorf("the lines are not compared now, so this list may be out of date: %w", absent)
				out["incomplete"] = absent.Error()
			}
			w := a.result(out)
			if absent != nil && len(lines) > 0 {
				w.Say("Warning: %s.", absent.Error())
			}
			if len(lines) == 0 {
				w.Say("No difference is unsettled among the lines that were compared.")
				return absent
			}
			printLate(w, lines)
			if slices.ContainsFunc(lines, func(l admin.LateLine) bool { return !l.Missed.IsZero() }) {
				w.Say("Settle them with weir invoices carry or weir invoices write-off.")
			} else {
				w.Say("None of this can be carried forward now. Fix its cause, or correct the bill if need be and use weir invoices write-off.")
			}
			return cmp.Or(findings(len(lines)), absent)
		},
	}
	lineFlags(c, &filter)
	return c
}

func printLate(w Text, lines []admin.LateLine) {
	t := w.Table("CUSTOMER", "METER", "INVOICE", "FROM", "TO", "UNBILLED", "MISSED", "WHY")
	for i := range lines {
		l := &lines[i]
		var why []string
		for _, c := range l.Causes {
			why = append(why, causeText(c))
		}
		if !l.Carried.IsZero() {
			why = append(why, l.Carried.String()+" carried forward")
		}
		if !l.WrittenOff.IsZero() {
			why = append(why, l.WrittenOff.String()+" written off")
		}
		t.Row(customerText(&l.Line), l.Meter, cmp.Or(l.Invoice, "none"), l.Start.Format(periodBound), l.End.Format(periodBound),
			l.Amount, l.Missed, strings.Join(why, "; "))
	}
	t.Print()
}

func invoicesCarryCommand() *Command {
	var maxRequests int
	c := settleCommand("carry", "carried forward", func(ctx context.Context, db *admin.Database) admin.Planner {
		return db.Carrier(ctx, maxRequests)
	})
	c.Short = "Bill usage that missed its invoice in the current period"
	c.Long = `Bill usage that missed its invoice in the customer's current period, once, and at that period's
price. This can't be undone. First check that nobody has billed it by hand. If an invoice was
regenerated after usage was carried from it, this takes that usage back.

It reads each line's invoice again, shows what it would do, and prints a token:
--yes --token --reason does it.`
	c.PositiveVar(&maxRequests, "max-requests", 1000, "maximum number of requests to the provider")
	return c
}

func invoicesWriteOffCommand() *Command {
	c := settleCommand("write-off", "written off", func(context.Context, *admin.Database) admin.Planner {
		return func(s *invoice.Stored) (*invoice.Settlement, error) { return invoice.PlanWriteOff(s), nil }
	})
	c.Short = "Accept that an invoice differs from the usage"
	c.Long = `Accept a difference that you waive, or have corrected by hand. Nothing is sent. This can't be
undone. Usage that arrives later is listed again.

It shows what it would do, and prints a token: --yes --token --reason does it.`
	return c
}

func settleCommand(verb, done string, planner func(context.Context, *admin.Database) admin.Planner) *Command {
	var filter invoice.Filter
	c := &Command{
		Use:     verb,
		Example: "  weir invoices " + verb + " --customer cus_42",
		Confirm: action.Signed,
		On:      FirstDatabase,
		Run: func(ctx context.Context, a *app) error {
			return settle(ctx, a, filter, planner(ctx, a.DB), done)
		},
	}
	lineFlags(c, &filter)
	return c
}

// settle settles the lines that a filter selects. done says how.
func settle(ctx context.Context, a *app, f invoice.Filter, plan admin.Planner, done string) error {
	act := &a.Action
	lines, err := a.DB.LateUsage(ctx, f)
	if err != nil {
		return err
	}
	if err := a.DB.Comparable(ctx); err != nil {
		return fmt.Errorf("%s: the lines are not compared, so nothing was done: %w", act.Name, err)
	}
	if len(lines) == 0 {
		return errors.New("no unsettled line fits, so nothing was done: weir invoices late lists them")
	}
	var plans []*invoice.Settlement
	var result action.Changes[invoice.Decision]
	for _, l := range lines {
		p, err := plan(&l.Stored)
		if err != nil {
			return fmt.Errorf("%s: %w", act.Name, err)
		}
		plans = append(plans, p)
		result.Changes = append(result.Changes, p.Decision)
	}
	if !slices.ContainsFunc(result.Changes, func(d invoice.Decision) bool { return d.Refused == "" }) {
		printDecisions(a.result(result), result.Changes, done)
		return errors.New("none of this usage can be carried forward: correct the bill by hand, and use weir invoices write-off")
	}
	words := action.Selection("unsettled", "invoice lines",
		"lane", f.Lane, "customer", f.Customer, "invoice", f.Invoice, "meter", f.Meter)
	act.Show(words, result.Changes)
	err = act.Commit(ctx, a.DB, words, func(tx pgx.Tx) error {
		for _, p := range plans {
			if err := p.Apply(ctx, tx, act.By); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	result.Outcome = act.Outcome
	w := a.result(result)
	printDecisions(w, result.Changes, done)
	a.conclude(w, "This usage is %s.", done)
	return nil
}

func printDecisions(w Text, decisions []invoice.Decision, done string) {
	t := w.Table("CUSTOMER", "METER", "INVOICE", "FROM", "TO", "AMOUNT", "RESULT")
	for _, d := range decisions {
		result := done
		if d.Refused != "" {
			result = "left out: " + d.Refused
		} else if d.Warning != "" {
			result += "; MAY BILL TOO MUCH: " + d.Warning
		}
		t.Row(d.Customer, d.Meter, cmp.Or(d.Invoice, "none"), d.Start.Format(periodBound), d.End.Format(periodBound), d.Amount, result)
	}
	t.Print()
}

// customerText returns a line's customer, with the first alias if the provider's id isn't the only name.
func customerText(l *invoice.Line) string {
	if len(l.Aliases) == 0 {
		return l.Customer
	}
	return l.Customer + " (" + l.Aliases[0] + ")"
}

// causeText returns a cause in words, such as "-7 still unsent (1 item: 42)".
func causeText(c invoice.Cause) string {
	text := c.Quantity.String() + " " + c.Why
	if c.Quantity.IsPositive() {
		text = "+" + text
	}
	if c.Possible {
		text = "up to " + text
	}
	if c.Items == 0 {
		return text
	}
	var names []string
	for i, id := range c.Examples {
		names = append(names, strings.TrimPrefix(fmt.Sprint(c.DatabaseOf(i), "/", id), "/"))
	}
	ids := strings.Join(names, " ")
	if c.Items > len(c.Examples) {
		ids += " …"
	}
	return fmt.Sprintf("%s (%s: %s)", text, units.Plural(c.Items, "item"), ids)
}
