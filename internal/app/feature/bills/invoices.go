package bills

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/invoice"
	"github.com/weir-relay/weir/reconcile"
)

// invoicesCommand returns weir invoices, which compares finalized invoices with the items.
func invoicesCommand() *kit.Command {
	var q invoice.Query
	var lane, since string
	var age time.Duration
	c := &kit.Command{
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
		Check: func(*kit.App) (err error) {
			age, err = units.ParseDuration(since)
			if err != nil || age <= 0 {
				return action.Inputf("--since %q: write a duration such as 40d", since)
			}
			return nil
		},
		On: kit.FirstDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			return invoices(ctx, a, lane, age, q)
		},
	}
	c.StringVar(&lane, "lane", "", "only this `lane` (default: all that bill)")
	c.StringVar(&q.Customer, "customer", "", "only this `customer`, by id or ingest alias")
	c.StringVar(&q.Invoice, "invoice", "", "only the invoice with this `id`, whatever its age")
	c.StringVar(&q.Meter, "meter", "", "only lines of the meter with this `event_name`")
	c.StringVar(&since, "since", "40d", "only invoices that were created within this `duration`")
	c.PositiveVar(&q.MaxRequests, "max-requests", 100, "maximum number of requests to the provider for each lane")
	c.Commands = []*kit.Command{invoicesLateCommand(), invoicesCarryCommand(), invoicesWriteOffCommand()}
	return c
}

func invoices(ctx context.Context, a *kit.App, lane string, age time.Duration, q invoice.Query) error {
	found, err := compareLanes(ctx, a.DB, lane, age, q)
	if err != nil {
		return err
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
		printLate(w, lateLines(l.Unlined))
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

// LaneInvoices is the result of comparing invoices in one lane.
type LaneInvoices struct {
	Lane string `json:"lane"`
	*invoice.Report
}

// checkDatabases returns an error that names a database without which no invoice line can be compared, or nil.
func checkDatabases(ctx context.Context, db *admin.Database) error {
	return (&invoice.Config{DB: db.Pool, Databases: lanes.Invoiced(db.All)}).Check(ctx)
}

// compareLanes compares finalized invoices with the items of the lanes that bill, and stores the results if the
// role may. lane limits it to one of them. age, unless it is 0, sets q.Since by the database's clock.
func compareLanes(ctx context.Context, db *admin.Database, lane string, age time.Duration, q invoice.Query) (found []LaneInvoices, err error) {
	if age > 0 {
		if q.Since, err = invoice.Ago(ctx, db.Pool, age); err != nil {
			return nil, err
		}
	}
	for _, name := range db.BillingLanes(lane) {
		report, err := compareInvoices(ctx, db, name, q)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", name, err)
		}
		found = append(found, LaneInvoices{name, report})
	}
	if len(found) == 0 {
		return nil, action.Inputf("there is no %s lane %s: weir config show lists the lanes", db.Settings.Provider(""), lane)
	}
	return found, nil
}

func compareInvoices(ctx context.Context, db *admin.Database, lane string, q invoice.Query) (*invoice.Report, error) {
	c, spend, err := invoiceLane(db, lane)
	if err != nil {
		return nil, err
	}
	report, err := invoice.Compare(ctx, c, q)
	if err != nil {
		return nil, err
	}
	for _, err := range []error{spend(ctx, report.Requests), invoice.Store(ctx, c, report), invoice.Recall(ctx, c, q, report)} {
		if err != nil && !mayNotWrite(err) {
			return nil, err
		}
	}
	return report, nil
}

// invoiceLane returns what compares a lane's invoices, and a function that deducts requests from its allowance if the role may.
func invoiceLane(db *admin.Database, lane string) (invoice.Config, func(context.Context, int) error, error) {
	records, err := lanes.RecordsOf(db.Settings, lane, db.Logger)
	if err != nil {
		return invoice.Config{}, nil, err
	}
	r, err := reconcile.New(lanes.Reconciling(db.Settings, db.Pool, lane, records, db.Logger))
	spend := func(ctx context.Context, requests int) error {
		if err := r.Lender().Spend(ctx, requests); !mayNotWrite(err) {
			return err
		}
		return nil
	}
	return invoice.Config{DB: db.Pool, Databases: lanes.Invoiced(db.All), Lane: lane, Records: records, Provider: records.InvoiceFeed()}, spend, err
}

// mayNotWrite reports whether the role lacks a privilege, or the transaction is read-only.
func mayNotWrite(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (pg.Code == "42501" || pg.Code == "25006")
}
