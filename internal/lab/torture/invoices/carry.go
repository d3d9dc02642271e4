package invoices

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// When a relay carries usage forward is its own choice. So the model takes the carries from weir, checks each against
// the line that it comes from, and expects it on the line of its time.

const carriesSQL = `
SELECT tenant_key, payload ->> 'customer', payload ->> 'meter', ((payload ->> 'value')::numeric * 100)::bigint, to_timestamp((payload ->> 'timestamp')::bigint)
  FROM weir.items
 WHERE subject_kind = 'carry'`

const carriedSQL = `SELECT invoice, customer, meter, period_end, (carried * 100)::bigint FROM weir.invoice_lines WHERE carried <> 0`

// carry is what weir has carried forward from a line.
type carry struct {
	Invoice, Customer, Meter string
	End                      time.Time
	Amount                   quantity
}

// readCarries gives the tenants their carried usage, and returns the lines that it comes from.
func (w *world) readCarries(ctx context.Context) ([]carry, error) {
	rows, _ := w.db.Query(ctx, carriedSQL) // the rows have the error
	from, err := pgx.CollectRows(rows, pgx.RowToStructByPos[carry])
	if err != nil {
		return nil, err
	}
	balance := map[[2]string]quantity{}
	for i := range from {
		c := &from[i]
		c.Customer = w.biller.named(c.Customer)
		balance[[2]string{c.Customer, c.Meter}] += c.Amount
	}
	var key, meter string
	var r row
	rows, _ = w.db.Query(ctx, carriesSQL)
	_, err = pgx.ForEachRow(rows, []any{&key, &r.carriedFor, &meter, &r.value, &r.at}, func() error {
		for _, u := range w.runs {
			if !u.at.After(r.at) {
				r.recorded = u.at
			}
		}
		t := w.tenants[slices.IndexFunc(w.tenants, func(t *tenant) bool { return t.key == key })]
		t.carried[meter] = append(t.carried[meter], new(r))
		balance[[2]string{r.carriedFor, meter}] -= r.value
		return nil
	})
	for of, rest := range balance {
		if rest != 0 && err == nil {
			err = fmt.Errorf("%s: the items of %v differ by %v from what was taken from its lines", wrongCarry, of, -rest)
		}
	}
	return from, err
}

// mayCarry returns the least and the most that relays may have carried forward from a line: never more than it lacks
// without its late corrections, and all of it if it lacks only usage that came after the invoice was finalized.
// The rest of a period's commit expires, so usage that it might have paid for must stay.
func (p *plan) mayCarry(o outcome) (least, most quantity) {
	if !o.meter.carry || o.billed.prepaid {
		return 0, 0
	}
	rows := slices.DeleteFunc(o.rows(), func(r *row) bool { return r.value < 0 && !p.timely(r, o.line) })
	most = max(o.value(rows)-o.billed.quantity, 0)
	finalized := *o.line
	finalized.fixed = o.period.end.Add(p.rules.DraftDelay + p.rules.Grace + p.lag)
	plain := !slices.ContainsFunc(o.rows(), func(r *row) bool { return !p.timely(r, o.line) && (r.value < 0 || p.possible(r, &finalized)) })
	_, _, end := o.tenant.part(o.meter, p.runs[len(p.runs)-1].at)
	onlyLate := o.report != nil && len(o.report.Causes) == 1 && o.report.Causes[0].Code == "late"
	// Metronome doesn't say when it has counted, so only with the usual grace does weir know which items were late.
	timed := p.provider == Stripe || p.rules.Grace == usualGrace && o.period.regenerated.IsZero()
	if plain && onlyLate && timed && !o.misleads() && !end.IsZero() && (o.period.repriced != o.meter || !p.rules.WholePeriodLines) {
		return most, most
	}
	return 0, most
}
