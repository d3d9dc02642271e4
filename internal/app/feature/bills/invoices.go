package bills

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// invoicesCommand returns weir invoices, which compares finalized invoices with the items.
func invoicesCommand() *kit.Command {
	var q invoiceQuery
	var since string
	c := &kit.Command{
		Use:   "invoices",
		Short: "Compare finalized invoices with the items",
		Long: `Compare each metered line of finalized invoices with what weir's items for that customer and
meter add up to in the line's period. For each line, it says whether the two are equal, by how much
and why they differ, or why they can't be compared. It compares quantities, never prices. Relays
do the same by themselves. This command asks the provider at once, and stores the results if its
database role may write them.

A Stripe key must be allowed to read invoices, prices, subscriptions and meters. A Metronome token
must be allowed to read invoices, products, customers and billable metrics, and each customer
takes a request. All requests count towards reconcile.read_allowance.

The exit code is 3 if a difference needs you. Otherwise it is 1 if something couldn't be read.`,
		Example: `  weir invoices
  weir invoices --customer cus_42 --since 90d --json`,
		Check: func(*kit.App) (err error) {
			q.age, err = units.ParseDuration(since)
			if err != nil || q.age <= 0 {
				return action.Inputf("--since %q: write a duration such as 40d", since)
			}
			return nil
		},
		On:  kit.FirstDatabase,
		Run: q.run,
	}
	c.StringVar(&q.lane, "lane", "", "only this `lane` (default: all that bill)")
	c.StringVar(&q.Customer, "customer", "", "only this `customer`, by id or ingest alias")
	c.StringVar(&q.Invoice, "invoice", "", "only the invoice with this `id`, whatever its age")
	c.StringVar(&q.Meter, "meter", "", "only lines of the meter with this `event_name`")
	c.StringVar(&since, "since", "40d", "only invoices that were created within this `duration`")
	c.PositiveVar(&q.MaxRequests, "max-requests", 100, "maximum number of requests to the provider for each lane")
	c.Commands = []*kit.Command{
		invoicesLateCommand(), invoicesCarryCommand(), invoicesWriteOffCommand(), invoicesSettledCommand(),
	}
	return c
}

// invoiceQuery holds the flags of weir invoices.
type invoiceQuery struct {
	feeds.Query
	lane string
	age  time.Duration
}

// run compares the invoices that are younger than age, and stores the results if the role may.
func (q *invoiceQuery) run(ctx context.Context, a *kit.App) (err error) {
	if q.Since, err = scope.Ago(ctx, a.DB.Pool, q.age); err != nil {
		return err
	}
	var found []LaneInvoices
	for _, name := range a.DB.BillingLanes(q.lane) {
		report, err := compareInvoices(ctx, a.DB, name, q.Query)
		if err != nil {
			return fmt.Errorf("lane %s: %w", name, err)
		}
		found = append(found, LaneInvoices{Lane: name, Report: report})
	}
	if len(found) == 0 {
		return action.Inputf("there is no %s lane %s: weir config show lists the lanes", a.Settings.Provider(""), q.lane)
	}
	w := a.Result(map[string]any{"lanes": found})
	differ := 0
	var incomplete error
	for _, l := range found {
		printInvoices(w, l, q.MaxRequests)
		if differ += l.Open(); l.Incomplete != "" {
			incomplete = errors.New("lane " + l.Lane + ": the comparison is incomplete: " + sanitize.Line(l.Incomplete))
		}
	}
	return cmp.Or(kit.Findings(differ), incomplete)
}

func printInvoices(w kit.Text, l LaneInvoices, maxRequests int) {
	t := w.Table("INVOICE", "CUSTOMER", "METER", "FROM", "TO", "WEIR", "INVOICED", "RESULT", "WHY")
	for _, r := range l.Lines {
		expected, result, details := "-", "not compared", []string{r.Why}
		if r.Status != verdict.NotCompared {
			expected, result, details = r.Expected.Decimal.String(), "equal", nil
		}
		if more := r.Difference.Decimal; r.Status == verdict.Differs && more.IsPositive() {
			result = more.String() + " too much"
		} else if r.Status == verdict.Differs {
			result = more.Neg().String() + " too little"
		}
		if r.Settled {
			result += ", settled"
		} else if r.Settling {
			result += ", relays will settle it"
		}
		for _, c := range r.Causes {
			details = append(details, invoice.CauseText(c))
		}
		t.Row(r.Invoice, customerText(&r.Line), cmp.Or(r.Meter, "-"), r.Start, r.End,
			expected, r.Quantity, result, strings.Join(append(details, r.Notes...), "; "))
	}
	t.PrintBetween("", "\n")
	w.Say("lane %s: %s read with %s: %d equal, %d differ, %d not compared.", l.Lane, units.Plural(len(l.Lines), "line"),
		units.Plural(l.Requests, "request"), units.Count(l.Count(verdict.Equal)),
		units.Count(l.Count(verdict.Differs)), units.Count(l.Count(verdict.NotCompared)))
	if len(l.Unlined) > 0 {
		w.Say("This usage is on no invoice:")
		printLate(w, lateLines(l.Unlined))
	}
	t = w.Table("CUSTOMER", "METER", "FROM", "TO", "WHY")
	for _, s := range l.Excused {
		t.Row(customerText(&s.Line), s.Meter, s.Start, s.End, s.Why)
	}
	t.PrintBetween("This usage is on no invoice, and isn't compared:\n", "")
	if l.Unreadable > 0 {
		w.Say("The comparison leaves out %s whose customer can't be read from the payload.", units.Plural(l.Unreadable, "item"))
	}
	if l.Incomplete != "" {
		w.Say("The comparison is incomplete: %s.", l.Incomplete)
		if l.Requests == maxRequests {
			w.Say("Raise --max-requests, or select fewer invoices.")
		}
	}
}

// LaneInvoices is the result of comparing invoices in one lane.
type LaneInvoices struct {
	Lane string `json:"lane"`
	*invoice.Report
}

// checkDatabases returns an error that names a database without which no invoice line can be compared, or nil.
func checkDatabases(ctx context.Context, db *admin.Database) error {
	return (&scope.Config{DB: db.Pool, Databases: lanes.Invoiced(db.All)}).Check(ctx)
}

func compareInvoices(ctx context.Context, db *admin.Database, lane string, q feeds.Query) (*invoice.Report, error) {
	c, err := invoiceLane(db, lane)
	if err != nil {
		return nil, err
	}
	report, err := invoice.Compare(ctx, c, q)
	if err != nil {
		return nil, err
	}
	return report, cmp.Or(spend(ctx, db, lane, report.Requests),
		ifAllowed(invoice.Store(ctx, c, report)), ifAllowed(invoice.Recall(ctx, c, q, report)))
}

// invoiceLane returns what compares a lane's invoices.
func invoiceLane(db *admin.Database, lane string) (scope.Config, error) {
	records, err := lanes.RecordsOf(db.Settings, lane, db.Logger)
	if err != nil {
		return scope.Config{}, err
	}
	return scope.Config{
		DB: db.Pool, Databases: lanes.Invoiced(db.All), Lane: lane, Records: records, Provider: records.InvoiceFeed(),
		WriteOffUpTo: lanes.WriteOffLimits(db.Settings, lane),
	}, nil
}

// spend deducts requests from a lane's allowance, if the role may.
func spend(ctx context.Context, db *admin.Database, lane string, requests int) error {
	return ifAllowed(lanes.Lender(db.Settings, db.Pool, lane).Spend(ctx, requests))
}

// ifAllowed returns err, unless it says that the role lacks a privilege, or that the transaction is read-only.
func ifAllowed(err error) error {
	if pgerr.Is(err, "42501", "25006") {
		return nil
	}
	return err
}
