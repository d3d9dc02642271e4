package cli

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/invoice"
)

// invoicesCommand returns weir invoices, which compares finalized invoices with the items.
func invoicesCommand() *Command {
	var q invoice.Query
	var lane, since string
	var age time.Duration
	c := &Command{
		Use:   "invoices",
		Short: "Compare finalized invoices with the items",
		Long: `Compare each metered line of finalized invoices with what weir's items for that customer and
meter add up to in the line's period. A line is equal, differs (by how much, and why), or is not
compared (why). It compares quantities, never prices. Relays do the same by themselves; this
command asks the provider at once, and stores the results if its role may.

A Stripe key must be allowed to read invoices, prices, subscriptions and meters. A Metronome token
must be allowed to read invoices, products, customers and billable metrics, and each customer
takes a request. All requests count towards reconcile.read_allowance.

The exit code is 3 if a difference is unsettled. Otherwise it is 1 if something couldn't be read.`,
		Example: `  weir invoices
  weir invoices --customer cus_42 --since 90d --json`,
		Check: func(*app) (err error) {
			age, err = units.ParseDuration(since)
			if err != nil || age <= 0 {
				return usagef("--since %q: write a duration such as 40d", since)
			}
			return nil
		},
		On: FirstDatabase,
		Run: func(ctx context.Context, a *app) error {
			return a.invoices(ctx, lane, age, q)
		},
	}
	c.StringVar(&lane, "lane", "", "only this `lane` (default: all that bill)")
	c.StringVar(&q.Customer, "customer", "", "only this `customer`, by id or ingest alias")
	c.StringVar(&q.Invoice, "invoice", "", "only the invoice with this `id`, whatever its age")
	c.StringVar(&q.Meter, "meter", "", "only lines of the meter with this `event_name`")
	c.StringVar(&since, "since", "40d", "only invoices that were created within this `duration`")
	c.PositiveVar(&q.MaxRequests, "max-requests", 100, "maximum number of requests to the provider for each lane")
	c.Commands = []*Command{invoicesLateCommand(), invoicesCarryCommand(), invoicesWriteOffCommand()}
	return c
}

func (a *app) invoices(ctx context.Context, lane string, age time.Duration, q invoice.Query) error {
	found, err := a.DB.Invoices(ctx, lane, age, q)
	if err != nil {
		return err
	}
	w := a.result(map[string]any{"lanes": found})
	differ := 0
	var incomplete error
	for _, l := range found {
		printInvoices(w, l, q.MaxRequests)
		if differ += l.Open(); l.Incomplete != "" {
			incomplete = errors.New("lane " + l.Lane + ": the comparison is incomplete: " + sanitize.Line(l.Incomplete))
		}
	}
	return cmp.Or(findings(differ), incomplete)
}

func printInvoices(w Text, l admin.LaneInvoices, maxRequests int) {
	t := w.Table("INVOICE", "CUSTOMER", "METER", "FROM", "TO", "WEIR", "INVOICED", "RESULT", "WHY")
	for i := range l.Lines {
		r := &l.Lines[i]
		expected, result, details := "-", "not compared", []string{r.Why}
		if r.Status != invoice.NotCompared {
			expected, result, details = r.Expected.Decimal.String(), "equal", nil
		}
		if r.Status == invoice.Differs {
			result = "differs by " + r.Difference.Decimal.String()
		}
		if r.Settled {
			result += ", settled"
		}
		for _, c := range r.Causes {
			details = append(details, causeText(c))
		}
		t.Row(r.Invoice, customerText(&r.Line), cmp.Or(r.Meter, "-"), r.Start.Format(periodBound), r.End.Format(periodBound),
			expected, r.Quantity, result, strings.Join(append(details, r.Notes...), "; "))
	}
	t.PrintBetween("", "\n")
	w.Say("lane %s: %s read with %s: %d equal, %d differ, %d not compared.", l.Lane, units.Plural(len(l.Lines), "line"),
		units.Plural(l.Requests, "request"), l.Count(invoice.Equal), l.Count(invoice.Differs), l.Count(invoice.NotCompared))
	if len(l.Unlined) > 0 {
		w.Say("This usage is on no line:")
		printLate(w, admin.LateLines(l.Unlined))
	}
	t = w.Table("CUSTOMER", "METER", "FROM", "TO", "WHY")
	for _, s := range l.Excused {
		t.Row(customerText(&s.Line), s.Meter, s.Start.Format(periodBound), s.End.Format(periodBound), s.Why)
	}
	t.PrintBetween("This usage is on no line, and isn't compared:\n", "")
	if l.Unreadable > 0 {
		w.Say("Left out %s without a customer that the lane can read.", units.Plural(l.Unreadable, "item"))
	}
	if l.Incomplete != "" {
		w.Say("The comparison is incomplete: %s.", l.Incomplete)
		if l.Requests == maxRequests {
			w.Say("Raise --max-requests, or select fewer invoices.")
		}
	}
}
