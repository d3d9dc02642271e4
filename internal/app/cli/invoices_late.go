package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/invoice"
)

const periodBound = "2006-01-02T15:04Z"

func lineFlags(flags *pflag.FlagSet, f *invoice.Filter) {
	flags.StringVar(&f.Lane, "lane", "", "only this `lane`")
	flags.StringVar(&f.Customer, "customer", "", "only this `customer`, by id or ingest alias")
	flags.StringVar(&f.Invoice, "invoice", "", "only the invoice with this `id`")
	flags.StringVar(&f.Meter, "meter", "", "only the meter with this `event_name`")
}

func (a *app) invoicesLateCommand() *cobra.Command {
	var filter invoice.Filter
	c := &cobra.Command{
		Use:   "late",
		Short: "List usage that missed its invoice, and other unsettled differences",
		Long: `List usage that missed its invoice or is on no line, and all other differences that nobody
has settled, by customer. It shows what the latest comparison has stored, and makes no request.

UNBILLED is negative if the customer was billed too much. MISSED is the part that the provider
has accepted, which weir invoices carry can bill. The exit code is 3 if anything is listed.`,
		Example: "  weir invoices late --customer cus_42 --json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.onFirst(c, func(ctx context.Context, db *admin.Database) error {
				lines, err := db.LateUsage(ctx, filter)
				if err != nil {
					return err
				}
				out, absent := map[string]any{"lines": lines}, db.Comparable(ctx)
				if absent != nil {
					absent = fmt.Errorf("the lines are not compared now, so this list may be out of date: %w", absent)
					out["incomplete"] = absent.Error()
				}
				return cmp.Or(a.emit(out, func(w io.Writer) {
					if absent != nil && len(lines) > 0 {
						fmt.Fprintf(w, "Warning: %s.\n", sanitize.Line(absent.Error()))
					}
					if len(lines) == 0 {
						fmt.Fprintln(w, "No difference is unsettled among the lines that were compared.")
						return
					}
					printLate(w, lines)
					if slices.ContainsFunc(lines, func(l admin.LateLine) bool { return !l.Missed.IsZero() }) {
						fmt.Fprintln(w, "Settle them with weir invoices carry or weir invoices write-off.")
					} else {
						fmt.Fprintln(w, "None of this can be carried forward now. Fix its cause, or correct the bill if need be and use weir invoices write-off.")
					}
				}), findings(len(lines)), absent)
			})
		},
	}
	lineFlags(c.Flags(), &filter)
	return c
}

func printLate(w io.Writer, lines []admin.LateLine) {
	var rows [][]string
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
		rows = append(rows, []string{customerText(&l.Line), l.Meter, cmp.Or(l.Invoice, "none"), l.Start.Format(periodBound), l.End.Format(periodBound),
			l.Amount.String(), l.Missed.String(), strings.Join(why, "; ")})
	}
	table(w, []string{"CUSTOMER", "METER", "INVOICE", "FROM", "TO", "UNBILLED", "MISSED", "WHY"}, rows)
}

func (a *app) invoicesCarryCommand() *cobra.Command {
	var maxRequests int
	c := a.settleCommand("carry", "carried forward", func(ctx context.Context, db *admin.Database, f invoice.Filter, yes admin.Confirmation) (*admin.UsageFix[invoice.Decision], error) {
		if err := atLeast1("--max-requests", maxRequests); err != nil {
			return nil, err
		}
		return db.CarryLate(ctx, f, maxRequests, yes)
	})
	c.Short = "Bill usage that missed its invoice in the current period"
	c.Long = `Bill usage that missed its invoice in the customer's current period, once, and at that period's
price. This can't be undone. First check that nobody has billed it by hand. If an invoice was
regenerated after usage was carried from it, this takes that usage back.

It reads each line's invoice again, shows what it would do, and prints a token:
--yes --token --reason does it.`
	c.Flags().IntVar(&maxRequests, "max-requests", 1000, "maximum number of requests to the provider")
	return c
}

func (a *app) invoicesWriteOffCommand() *cobra.Command {
	c := a.settleCommand("write-off", "written off", func(ctx context.Context, db *admin.Database, f invoice.Filter, yes admin.Confirmation) (*admin.UsageFix[invoice.Decision], error) {
		return db.WriteOffLate(ctx, f, yes)
	})
	c.Short = "Accept that an invoice differs from the usage"
	c.Long = `Accept a difference that you waive, or have corrected by hand. Nothing is sent. This can't be
undone. Usage that arrives later is listed again.

It shows what it would do, and prints a token: --yes --token --reason does it.`
	return c
}

type settler func(context.Context, *admin.Database, invoice.Filter, admin.Confirmation) (*admin.UsageFix[invoice.Decision], error)

func (a *app) settleCommand(verb, done string, settle settler) *cobra.Command {
	var f fence
	var filter invoice.Filter
	c := &cobra.Command{
		Use:     verb,
		Example: "  weir invoices " + verb + " --customer cus_42",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.confirmed("invoices " + verb); err != nil {
				return err
			}
			return a.onFirst(c, func(ctx context.Context, db *admin.Database) error {
				fix, err := settle(ctx, db, filter, admin.Confirmation{Token: f.token, By: f.by})
				if err != nil {
					return err
				}
				if len(fix.Changes) == 0 {
					return errors.New("no unsettled line fits, so nothing was done: weir invoices late lists them")
				}
				err = a.emit(fix, func(w io.Writer) {
					printDecisions(w, fix.Changes, done)
					if fix.Done {
						fmt.Fprintf(w, "This usage is %s.\n", done)
					} else if fix.Token != "" {
						fmt.Fprintf(w, "Nothing was changed. To do it:\n  %s\n", a.again(fix.Token, &f))
					}
				})
				if err == nil && fix.Token == "" {
					err = errors.New("none of this usage can be carried forward: correct the bill by hand, and use weir invoices write-off")
				}
				return err
			})
		},
	}
	f.flags(c.Flags())
	f.byFlags(c.Flags())
	lineFlags(c.Flags(), &filter)
	return c
}

func printDecisions(w io.Writer, decisions []invoice.Decision, done string) {
	var rows [][]string
	for _, d := range decisions {
		result := done
		if d.Refused != "" {
			result = "left out: " + d.Refused
		} else if d.Warning != "" {
			result += "; MAY BILL TOO MUCH: " + d.Warning
		}
		rows = append(rows, []string{d.Customer, d.Meter, cmp.Or(d.Invoice, "none"), d.Start.Format(periodBound), d.End.Format(periodBound), d.Amount.String(), result})
	}
	table(w, []string{"CUSTOMER", "METER", "INVOICE", "FROM", "TO", "AMOUNT", "RESULT"}, rows)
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
