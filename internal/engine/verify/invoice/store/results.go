package invoice

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// storeSQL leaves what was decided as it is, and adds what other databases have decided. The items' $15 carries of $14
// count unless the line knows of a later one. $16 is added to the write-off, unless that is no longer $17. A result outlives the
// items that retention removes ($13), and a comparison whose lines ($19) lack its twins. A difference that the
// policy governs ($18) needs no person for a day.
const storeSQL = `
INSERT INTO weir.invoice_lines AS l (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks, carried, carries, written_off,
                                     policy_until)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10::text::jsonb, $11::text::jsonb, $12::numeric, $14::numeric, $15, $16::numeric,
        CASE WHEN $18 THEN now() + interval '1 day' END)
    ON CONFLICT (exporter, mode, customer, invoice, part) DO UPDATE
   SET (meter, period_start, period_end, status, result, facts, lacks, compared_at) =
       (excluded.meter, excluded.period_start, excluded.period_end, excluded.status, excluded.result, excluded.facts, excluded.lacks, now()),
       carried = CASE WHEN excluded.carries >= l.carries THEN excluded.carried ELSE l.carried END,
       carries = greatest(l.carries, excluded.carries),
       written_off = l.written_off + excluded.written_off,
       prove_at = now(),
       policy_until = CASE WHEN l.unsettled AND $18 THEN l.policy_until ELSE excluded.policy_until END
 WHERE ((l.result, l.facts) <> (excluded.result, excluded.facts) OR excluded.carries >= l.carries AND (l.carried, l.carries) <> (excluded.carried, excluded.carries))
   AND l.written_off = coalesce($17::numeric, l.written_off)
   AND (excluded.facts ? 'Why' OR (l.facts -> 'Twins' <@ to_jsonb($19::text[])) IS NOT FALSE)
   AND NOT $13`

// Store keeps the results of a complete report. A line for which the lane has no usage at all is stored as not compared:
// another lane may send it, or it is from before weir did.
func Store(ctx context.Context, c Config, report *Report) error {
	if report.Incomplete != "" {
		return nil
	}
	var p progress
	if err := c.DB.QueryRow(ctx, progressSQL, c.Lane).Scan(nil, &p); err != nil {
		return machine.Wrap("read how far invoices are compared", err)
	}
	if err := c.keepResults(ctx, report.Lines, &p.Events); err != nil {
		return err
	}
	_, err := c.DB.Exec(ctx, coveredGapsSQL, c.Lane)
	return machine.Wrap("note usage that has got its line", err)
}

// keepResults completes the results of a comparison, and stores them.
func (c *Config) keepResults(ctx context.Context, lines []Result, read *events) error {
	completed, err := c.complete(ctx, lines, read.known())
	if err != nil {
		return err
	}
	return c.store(ctx, completed)
}

// store writes results as they are, with what other databases have written off.
func (c *Config) store(ctx context.Context, lines []Result) (err error) {
	var waivers []map[[3]string]waiver
	if c.several() {
		if waivers, err = c.waivers(ctx, customersOf(lines)); err != nil {
			return err
		}
	}
	keys := map[string][]string{} // by customer
	for i := range lines {
		keys[lines[i].Customer] = append(keys[lines[i].Customer], lines[i].key())
	}
	inserted, err := c.insertEqual(ctx, lines)
	if err != nil {
		return err
	}
	for _, r := range lines {
		if inserted[r.key()] {
			delete(inserted, r.key())
			continue
		}
		var own *string
		var more decimal.Decimal
		if waivers != nil {
			before, total := r.waive(waivers)
			own = new(before.String())
			more = total.Sub(before)
		}
		result, facts, err := r.encode()
		if err != nil {
			return err
		}
		leftToPolicy := c.hasPolicy(r.Meter) && !r.hasFault()
		resolvesItself := r.facts.Dividing && r.hasCause(AcrossBound)
		_, err = c.DB.Exec(ctx, storeSQL, c.Lane, c.Records.Mode(), r.Customer, r.Invoice, r.part(), r.Meter, r.Start, r.End,
			string(r.Status), result, facts, r.lacks(), r.forgotten, r.carried, r.carryCount, more, own,
			leftToPolicy || resolvesItself, keys[r.Customer])
		if err != nil {
			return fmt.Errorf("store an invoice line: %w", err)
		}
	}
	return nil
}

// insertEqualSQL inserts what storeSQL would for equal lines about which nothing is decided, and returns their keys.
const insertEqualSQL = `
INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result,
                                facts, lacks, policy_until)
SELECT $1, $2, customer, invoice, part, meter, begins, ends, 'equal', result::jsonb, facts::jsonb, 0,
       CASE WHEN governed THEN now() + interval '1 day' END
  FROM unnest($3::text[], $4::text[], $5::text[], $6::text[], $7::timestamptz[], $8::timestamptz[], $9::text[],
              $10::text[], $11::bool[]) l (customer, invoice, part, meter, begins, ends, result, facts, governed)
    ON CONFLICT DO NOTHING
RETURNING invoice || '/' || part`

// insertEqual writes the new and equal ones of some lines in one statement, and returns their keys. At a renewal, that
// is nearly all. It leaves them to storeSQL if another database may have a decision about them.
func (c *Config) insertEqual(ctx context.Context, lines []Result) (map[string]bool, error) {
	var customers, invoices, parts, meters, results, allFacts []string
	var starts, ends []time.Time
	var governed []bool
	for i := range lines {
		r := &lines[i]
		if !r.unstored || r.Status != Equal || len(r.Causes) > 0 || r.carryCount > 0 || c.several() {
			continue
		}
		result, facts, err := r.encode()
		if err != nil {
			return nil, err
		}
		customers = append(customers, r.Customer)
		invoices = append(invoices, r.Invoice)
		parts = append(parts, r.part())
		meters = append(meters, r.Meter)
		starts = append(starts, r.Start)
		ends = append(ends, r.End)
		results = append(results, result)
		allFacts = append(allFacts, facts)
		governed = append(governed, c.hasPolicy(r.Meter))
	}
	if customers == nil {
		return nil, nil
	}
	keys, err := fetch.Values[string](ctx, c.DB, "store invoice lines", insertEqualSQL,
		c.Lane, c.Records.Mode(), customers, invoices, parts, meters, starts, ends, results, allFacts, governed)
	inserted := map[string]bool{}
	for _, key := range keys {
		inserted[key] = true
	}
	return inserted, err
}

// encode returns the line's columns result and facts.
func (r *Result) encode() (result, facts string, err error) {
	resultJSON, err := json.Marshal(r)
	if err != nil {
		return "", "", err
	}
	factsJSON, err := json.Marshal(r.facts)
	return string(resultJSON), string(factsJSON), err
}

const emptySQL = `
UPDATE weir.invoice_lines g
   SET status = 'equal', lacks = 0, compared_at = now(),
       result = result - '{causes,why}'::text[] || '{"status": "equal", "expected": "0", "difference": null}'`

// coveredGapsSQL empties the unsettled gaps that one line covers, as when a draft was finalized.
const coveredGapsSQL = emptySQL + `
 WHERE unsettled AND exporter = $1 AND invoice = '' AND status <> 'equal' AND NOT ` + standsAloneSQL + `
   AND EXISTS (SELECT FROM weir.invoice_lines l
                WHERE (l.exporter, l.mode, l.customer, l.meter) = (g.exporter, g.mode, g.customer, g.meter)
                  AND l.invoice <> '' AND l.status <> 'not_compared' AND NOT l.result ? 'replaced_by'
                  AND NOT l.facts -> 'Line' ? 'Forgiven'
                  AND l.period_start <= g.period_start AND l.period_end >= g.period_end)`
