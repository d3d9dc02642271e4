package bills

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/shopspring/decimal"
	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// explainCommand returns weir explain, which prints the customer's page of the console.
func explainCommand() *kit.Command {
	var q explain.Query
	var at, hour string
	var days, hours, items, csv, allColumns bool
	c := &kit.Command{
		Use:   "explain TENANT|CUSTOMER|INVOICE|EVENT",
		Short: "Explain what a customer is billed, and why",
		Long: `Show, for each meter, what a customer has used in a billing period, what the provider has
accepted of it, and what the invoice says. Each difference between them is named. It covers all
databases, and asks the provider nothing. Times are UTC.

For the event_id of raw usage, or the subject_ref or identifier of an outbox row, it says on which
invoice that event is, and how to refund it.

With --items --csv, it exports the events of the invoice or period as a file that can go to the
customer: time, reference, meter, dimensions and quantity. For each meter, the quantities add up to
the invoice's. --all-columns adds the events that aren't billed, weir's own sums, and their status.

If the customer has so many items that reading them takes more than a second, it first prints what
is known without them, to standard error.

The exit code is 3 if a difference is unexplained. Otherwise it is 1 if a database couldn't be read.`,
		Example: `  weir explain in_1QxK
  weir explain in_1QxK --items --csv > events.csv
  weir explain req-7f3a
  weir explain acme --at 2026-03-15 --days
  weir explain acme --meter tokens --hour 2026-03-15T14 --rows`,
		Args: cobra.ExactArgs(1),
		On:   kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) (err error) {
			if q.At, err = explain.ParseTime(at); err != nil {
				return action.Inputf("--at %v", err)
			}
			if q.Hour, err = explain.ParseTime(hour); err != nil {
				return action.Inputf("--hour %v", err)
			}
			events := items && q.Hour.IsZero()
			if events && !csv {
				return action.Inputf("--items needs --csv to export all events, or --hour to list those of one hour")
			}
			if allColumns && !events {
				return action.Inputf("--all-columns is for the export of events: add --items and --csv, without --hour")
			}
			if q.Name = a.Args[0]; csv && a.JSON {
				return action.Inputf("choose either --csv or --json")
			}
			all, err := a.Databases(ctx)
			if err != nil {
				return err
			}
			if len(all) == 1 {
				if err := a.Connect(ctx, kit.OneDatabase); err != nil {
					return err
				}
			}
			q.Summarize = !items && q.Skip == 0 && !csv && !a.JSON
			r, err := explainAfterOutline(ctx, a.Stderr, all, q)
			if errors.Is(err, explain.ErrNotFound) {
				return explainEvent(ctx, a, all, q.Name, csv)
			}
			if err != nil {
				return err
			}
			if _, known := all[0].Settings.Usage.Meters[q.Meter]; q.Meter != "" && !known && len(r.Bills) == 0 {
				r.Notes = append(r.Notes, fmt.Sprintf("There is no meter %s in usage.meters, or in this period's items and "+
					"invoice lines. To see all meters, leave out --meter.", q.Meter))
			}
			switch {
			case events:
				if err := exportOfEvents(allColumns)(ctx, a.Stdout, r); err != nil {
					return err
				}
			case csv:
				err = admin.ExportReport(a.Stdout, r)
			default:
				printBills(a.Result(r), r, days, hours)
			}
			var unread error
			for _, u := range r.Unread {
				unread = errors.Join(unread, fmt.Errorf("the figures lack database %s: %s", u.Database, sanitize.Line(u.Error)))
			}
			return cmp.Or(err, kit.Findings(r.Unexplained()), unread)
		},
	}
	c.StringVar(&at, "at", "", "the billing period that has this `time`, such as 2026-03-15 (default: the latest with usage)")
	c.StringVar(&q.Meter, "meter", "", "only this `meter`")
	c.StringVar(&q.Lane, "lane", "", "only this `lane`")
	c.BoolVar(&days, "days", false, "list the days")
	c.BoolVar(&hours, "hours", false, "list the days and their hours")
	c.StringVar(&hour, "hour", "", "show the items of this `hour`, such as 2026-03-15T14")
	c.BoolVar(&items, "items", false, "with --csv, export the events; with --hour, list its items instead of their sums")
	c.BoolVar(&allColumns, "all-columns", false, "with --items --csv, export all events and sums with weir's own columns")
	c.IntVar(&q.Skip, "skip", 0, "leave out this `number` of the hour's items")
	c.BoolVar(&q.Rows, "rows", false, "also list the hour's rows of raw usage")
	c.StringVar(&q.Next, "next", "", "continue the rows at this `place`, which the previous page has printed")
	c.BoolVar(&q.AllItems, "all-items", false, "read every item of a busy customer instead of hourly totals; may take minutes")
	c.BoolVar(&csv, "csv", false, "print CSV instead of text")
	return c
}

// exportOfEvents returns the function that writes the events of a report.
func exportOfEvents(allColumns bool) func(context.Context, io.Writer, *explain.Report) error {
	if allColumns {
		return admin.ExportEvents
	}
	return admin.ExportForCustomer
}

func printBills(w kit.Text, r *explain.Report, days, hours bool) {
	who := "Customer " + cmp.Or(strings.Join(r.Customers, ", "), "(none yet)")
	if r.Kind == "invoice" {
		who = "Invoice " + r.Name + " of customer " + strings.Join(r.Customers, ", ")
	}
	if tenants := strings.Join(r.Tenants, ", "); tenants != "" && tenants != strings.Join(r.Customers, ", ") {
		who += " (tenant " + kit.Short(tenants, 60) + ")"
	}
	w.Say("%s", who)
	for _, u := range r.Unread {
		w.Say("INCOMPLETE: database %s can't be read, so every figure may be too low.", u.Database)
	}
	for _, note := range r.Notes {
		w.Say("%s", note)
	}
	if len(r.Tables) > 0 {
		w.Say("\nThe application's tables, compared with the recorded usage of all tenants:")
	}
	for _, table := range r.Tables {
		if table.Database != "" {
			w.Say("  In database %s, %s.", table.Database, table.Summary)
		} else {
			w.Say("  %s.", table.Summary)
		}
	}
	for _, b := range r.Bills {
		title := cmp.Or(b.Meter, "An unknown meter")
		if len(r.Customers) > 1 {
			title += " of " + b.Customer
		}
		if r.Twin(b) {
			title += fmt.Sprintf(" (%s, %s)", b.Lane, b.Mode)
		}
		w.Say("")
		w.Say("%s, %s: %s", title, b.Period(), b.Summary)
		printBill(w, b, days, hours)
		if b.Detail != nil {
			printDetail(w, b)
		}
	}
	if len(r.Unbilled) > 0 {
		if len(r.Bills) == 0 {
			w.Say("Nothing was counted or invoiced in this period. Choose another period with --at.")
		}
		w.Unbilled(r.Unbilled, mostShares)
		w.Say("This unbilled usage is from all billing periods. Run weir queue to see what to do.")
	} else if len(r.Bills) == 0 {
		w.Say("Nothing was used or invoiced in this period. Choose another period with --at.")
	}
}

// figures are lines with a name, a number and a remark.
type figures []figure

type figure struct{ name, number, remark string }

func (f *figures) add(name string, quantity decimal.Decimal, remark string) {
	*f = append(*f, figure{name: name, number: explain.Number(quantity), remark: remark})
}

func (f *figures) steps(steps explain.Steps) {
	for _, s := range steps {
		*f = append(*f, figure{name: "  " + s.Name, number: s.Change(), remark: s.Why})
	}
}

// print aligns the numbers at the right.
func (f figures) print(w kit.Text) {
	var names, numbers int
	for _, l := range f {
		names = max(names, len([]rune(l.name)))
		numbers = max(numbers, len(l.number))
	}
	for _, l := range f {
		w.Say("%s", strings.TrimRight(fmt.Sprintf("  %-*s  %*s  %s", names, l.name, numbers, l.number, l.remark), " "))
	}
}

// mostShares is how many parts of a total weir explain prints as text.
const mostShares = 6

func printBill(w kit.Text, b *explain.Bill, days, hours bool) {
	var f figures
	f.add("Used", b.Total, sparkline(b))
	for i, shares := range [][]explain.Share{b.Dimensions, b.Tenants, b.Databases} {
		if len(shares) > 1 || i == 0 {
			for _, s := range explain.First(shares, mostShares) {
				f.add("  of which "+[]string{"", "tenant ", "in database "}[i]+kit.Short(s.Name, 60), s.Quantity, "")
			}
		}
	}
	f.steps(b.Steps)
	f.add("Accepted by "+b.Provider, b.Sent, "")
	if i := b.Invoice; i != nil {
		f.steps(i.Steps)
		f.add("On invoice "+i.ID, i.Quantity, i.Outcome())
	}
	f.print(w)
	for _, note := range b.Notes {
		w.Say("  %s", note)
	}
	if !days && !hours {
		return
	}
	w.Say("\n  %s", b.Reading)
	f = nil
	for _, d := range b.Days {
		f.add(d.Day.Format(time.DateOnly), d.Quantity, "")
		for _, h := range d.Hours {
			if hours {
				f.add(h.Hour.Format("  2006-01-02T15"), h.Quantity, "")
			}
		}
	}
	f.print(w)
}

// sparkline draws the days of a bill, if there are 2 to 40.
func sparkline(b *explain.Bill) string {
	var top decimal.Decimal
	for _, d := range b.Days {
		top = decimal.Max(top, d.Quantity)
	}
	if len(b.Days) < 2 || len(b.Days) > 40 || top.IsZero() {
		return ""
	}
	bars, line := []rune("·▁▂▃▄▅▆▇█"), "by day "
	for _, d := range b.Days {
		line += string(bars[max(0, d.Quantity.Mul(decimal.NewFromInt(8)).Div(top).Ceil().IntPart())])
	}
	return line
}

func printDetail(w kit.Text, b *explain.Bill) {
	d := b.Detail
	w.Say("\nThe hour from %s:", d.Hour)
	var f figures
	f.add("Used", d.Total, "")
	f.steps(d.Steps)
	f.add("Accepted by "+b.Provider, d.Sent, "")
	f.print(w)
	if d.Summarized {
		sums := w.Table("STATUS", "ITEMS", "QUANTITY")
		for _, s := range d.Statuses {
			sums.Row(s.Status, explain.Number(decimal.NewFromInt(s.Items)), explain.Number(s.Quantity))
		}
		sums.PrintBetween("\n", "")
		w.Say("To list these items, add --items.")
	}
	t := w.Table("ITEM", "AT", "TENANT", "QUANTITY", "STATUS", "DIMENSIONS")
	for _, i := range d.Items {
		t.Row(i.Name(), i.At.Format(time.TimeOnly), i.Tenant, i.Quantity, i.Status, i.Dimensions)
	}
	t.PrintBetween("\n", "")
	if d.More {
		w.Say("There are more items: add --skip %d.", d.Skipped+len(d.Items))
	}
	if d.Rows == nil {
		return
	}
	t = w.Table("AT", "TENANT", "VALUE", "DIMENSIONS", "KEY")
	for _, r := range d.Rows.Rows {
		t.Row(r.At.Format("15:04:05.000"), r.Tenant, r.Value, r.Dimensions, r.Key)
	}
	w.Say("")
	t.PrintBetween("", "")
	if fmt.Fprintln(w, d.Rows.Summary); d.Rows.Next != "" {
		w.Say("To go on, add --next %s.", d.Rows.Next)
	}
}
