package invoice

import (
	"context"
	"errors"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/fanout"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// checkWithin is how long a database may take to show that it is there.
const checkWithin = 10 * time.Second

// databases returns all, the first one first. A single one has no label.
func (c *Config) databases() []Database {
	if c.several() {
		return c.Databases
	}
	return []Database{{DB: c.DB}}
}

func (c *Config) ledger() (all ledger.Ledger) {
	for _, d := range c.databases() {
		all = append(all, ledger.Part{DB: d.DB, Label: d.Label, Lane: c.Lane, Records: c.Records})
	}
	return all
}

func (c *Config) several() bool { return len(c.Databases) > 1 }

// Check returns an error that names a database without which no line can be compared, or nil.
func (c *Config) Check(ctx context.Context) error {
	return c.ledger().AtOnce(ctx, func(ctx context.Context, i int, _ ledger.Part) error {
		check := c.databases()[i].Check
		if check == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, checkWithin)
		defer cancel()
		return check(ctx)
	})
}

func isAbsent(err error) bool { return errors.As(err, new(ledger.Absent)) }

// tellSQL leaves the turn due, in case the database becomes the first.
const tellSQL = `
INSERT INTO weir.reconcilers AS r (exporter, owner, passes, next_pass_at, reads, invoices_next_at, invoices_problem, invoices_at)
VALUES ($1, '', 0, clock_timestamp(), 0, now(), nullif($2, ''), CASE WHEN $2 = '' THEN now() END)
    ON CONFLICT (exporter) DO UPDATE
   SET (invoices_next_at, invoices_problem, invoices_at) = (now(), excluded.invoices_problem, coalesce(excluded.invoices_at, r.invoices_at))`

// tell notes in the other databases how a round has ended. One that misses it shows in time that nobody has compared its usage.
func (c *Config) tell(ctx context.Context, problem string) {
	fanout.Each(ctx, c.ledger()[1:], fanout.Limits{Within: checkWithin},
		func(ctx context.Context, _ int, d ledger.Part) error {
			_, err := d.DB.Exec(ctx, tellSQL, c.Lane, problem)
			return err
		})
}

// Another database may have been the first, or have run alone. What it has carried is in its items, and what it has written
// off in its lines. Each comparison brings both into the first database's line, so there is no handover that could be missed.

// shared is what a line's facts know once it was compared with the total of several databases.
type shared struct {
	Seen  decimal.Decimal `json:"Seen"`  // what the other databases had written off then
	Taken decimal.Decimal `json:"Taken"` // the part of written_off that wasn't decided in this database
}

// waiver is what one database has written off for a line.
type waiver struct {
	amount decimal.Decimal
	shared shared
	joined bool // it was compared with the total of several databases
}

const waiversSQL = `
SELECT customer, invoice, part, written_off, coalesce(facts -> 'Shared', '{}'), facts ? 'Shared'
  FROM weir.invoice_lines
 WHERE exporter = $1 AND mode = $2 AND customer = ANY ($3)
   AND (written_off <> 0 OR (facts #>> '{Shared,Seen}')::numeric <> 0)`

// waivers returns, for each database, what it has written off for the customers' lines: by customer, invoice and part.
func (c *Config) waivers(ctx context.Context, customers []string) ([]map[[3]string]waiver, error) {
	all := make([]map[[3]string]waiver, len(c.ledger()))
	return all, c.ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		all[i] = map[[3]string]waiver{}
		var key [3]string
		var w waiver
		rows := fetch.Rows(ctx, d.DB, "read what was written off",
			waiversSQL, c.Lane, c.Records.Mode(), customers)
		return rows.Each([]any{&key[0], &key[1], &key[2], &w.amount, &w.shared, &w.joined}, func() error {
			all[i][key] = w
			w = waiver{}
			return nil
		})
	})
}

// waive returns what the first database has written off for the line, and what all have.
func (r *Result) waive(all []map[[3]string]waiver) (own, total decimal.Decimal) {
	key := [3]string{r.Customer, r.Invoice, r.part()}
	first := all[0][key]
	before := first.shared
	var others decimal.Decimal
	for _, of := range all[1:] {
		others = others.Add(of[key].amount).Sub(of[key].shared.Taken)
	}
	if others.IsZero() { // the database may have left the list
		others = before.Seen
	}
	total = first.amount.Add(others).Sub(before.Seen)
	// A database that ran alone has taken the others' usage for a difference, and a clone repeats its original's decisions.
	if r.spread && (!first.joined || !others.Equal(before.Seen)) {
		total = settle.Common(total, r.lacks().Sub(r.carried))
	}
	r.facts.Shared = &shared{Seen: others, Taken: before.Taken.Add(total).Sub(first.amount)}
	return first.amount, total
}

const waitingSQL = `SELECT to_jsonb(l)::text FROM weir.invoice_lines l WHERE unsettled AND exporter = $1`

// takeSQL adds another database's line, with a write-off that isn't this one's. A line that it has already waits again.
const takeSQL = `
INSERT INTO weir.invoice_lines AS l (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks, carried, carries, written_off)
SELECT exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts - 'Shared', lacks, carried, carries, 0
  FROM jsonb_populate_record(NULL::weir.invoice_lines, $1::text::jsonb)
    ON CONFLICT (exporter, mode, customer, invoice, part) DO UPDATE
   SET (status, result, lacks, compared_at) = (excluded.status, excluded.result, excluded.lacks, now())
 WHERE l.status = 'not_compared' AND l.lacks = 0`

// leaveSQL keeps what was decided.
const leaveSQL = `
UPDATE weir.invoice_lines
   SET status = 'not_compared', lacks = 0, compared_at = now(),
       result = result - 'causes' || '{"status": "not_compared", "expected": null, "difference": null, "why": "another database has taken the line over"}'
 WHERE id = ($1::text::jsonb ->> 'id')::bigint`

// takeOver moves the lines that wait for a person in other databases into the first one, however old they are.
func (c *Config) takeOver(ctx context.Context) error {
	return c.ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		if i == 0 {
			return nil
		}
		lines, err := fetch.Values[string](ctx, d.DB, "read invoice lines", waitingSQL, c.Lane)
		if err != nil {
			return machine.Wrap("take over invoice lines", err)
		}
		for _, line := range lines {
			if _, err := c.DB.Exec(ctx, takeSQL, line); err != nil {
				return machine.Wrap("take over invoice lines", err)
			}
			if _, err := d.DB.Exec(ctx, leaveSQL, line); err != nil {
				return machine.Wrap("take over invoice lines", err)
			}
		}
		return nil
	})
}
