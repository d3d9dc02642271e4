package invoice

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/shopspring/decimal"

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
	for _, r := range lines {
		var own *string
		var more decimal.Decimal
		if waivers != nil {
			before, total := r.waive(waivers)
			own = new(before.String())
			more = total.Sub(before)
		}
		result, err := json.Marshal(r)
		if err != nil {
			return err
		}
		facts, err := json.Marshal(r.facts)
		if err != nil {
			return err
		}
		leftToPolicy := c.hasPolicy(r.Meter) && !r.hasFault()
		resolvesItself := r.facts.Dividing && r.hasCause(AcrossBound)
		_, err = c.DB.Exec(ctx, storeSQL, c.Lane, c.Records.Mode(), r.Customer, r.Invoice, r.part(), r.Meter, r.Start, r.End,
			string(r.Status), string(result), string(facts), r.lacks(), r.forgotten, r.carried, r.carryCount, more, own,
			leftToPolicy || resolvesItself, keys[r.Customer])
		if err != nil {
			return fmt.Errorf("store an invoice line: %w", err)
		}
	}
	return nil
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
