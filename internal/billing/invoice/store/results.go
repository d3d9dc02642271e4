package store

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/events"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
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

// Keep completes the results of a comparison, and stores them with what other databases have written off.
func Keep(ctx context.Context, c *scope.Config, lines []verdict.Result, read *events.Progress) (err error) {
	lines = slices.Clone(lines) // the caller's don't get the facts that only settling needs
	for i := range lines {
		lines[i].Complete()
		if err := notePricing(ctx, c, &lines[i], read.Covered()); err != nil {
			return err
		}
	}
	var waivers []map[[3]string]verdict.Waiver
	if c.Several() {
		if waivers, err = readWaivers(ctx, c, verdict.CustomersOf(lines)); err != nil {
			return err
		}
	}
	keys := map[string][]string{} // by customer
	for i := range lines {
		keys[lines[i].Customer] = append(keys[lines[i].Customer], lines[i].Key())
	}
	inserted, err := insertEqual(ctx, c, lines)
	if err != nil {
		return err
	}
	for _, r := range lines {
		if inserted[r.Key()] {
			delete(inserted, r.Key())
			continue
		}
		var own *string
		var more decimal.Decimal
		if waivers != nil {
			before, total := r.Waive(waivers)
			own = new(before.String())
			more = total.Sub(before)
		}
		result, facts, err := encode(&r)
		if err != nil {
			return err
		}
		leftToPolicy := c.HasPolicy(r.Meter) && !r.HasFault()
		resolvesItself := r.Facts.Dividing && r.HasCause(verdict.AcrossBound)
		_, err = c.DB.Exec(ctx, storeSQL, c.Lane, c.Records.Mode(), r.Customer, r.Invoice, r.Part(), r.Meter, r.Start, r.End,
			string(r.Status), result, facts, r.Shortfall(), r.Forgotten, r.CarriedByItems, r.CarryCount, more, own,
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
func insertEqual(ctx context.Context, c *scope.Config, lines []verdict.Result) (map[string]bool, error) {
	var customers, invoices, parts, meters, results, allFacts []string
	var starts, ends []time.Time
	var governed []bool
	for i := range lines {
		r := &lines[i]
		if !r.Unstored || r.Status != verdict.Equal || len(r.Causes) > 0 || r.CarryCount > 0 || c.Several() {
			continue
		}
		result, facts, err := encode(r)
		if err != nil {
			return nil, err
		}
		customers = append(customers, r.Customer)
		invoices = append(invoices, r.Invoice)
		parts = append(parts, r.Part())
		meters = append(meters, r.Meter)
		starts = append(starts, r.Start)
		ends = append(ends, r.End)
		results = append(results, result)
		allFacts = append(allFacts, facts)
		governed = append(governed, c.HasPolicy(r.Meter))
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
func encode(r *verdict.Result) (result, facts string, err error) {
	resultJSON, err := json.Marshal(r)
	if err != nil {
		return "", "", err
	}
	factsJSON, err := json.Marshal(r.Facts)
	return string(resultJSON), string(factsJSON), err
}

// notePricing notes whether a line that differs shows some time in which its meter had another price, or none.
// Where events are missing, timely usage may lack for that reason.
func notePricing(ctx context.Context, c *scope.Config, r *verdict.Result, known settle.Span) error {
	if _, lists := c.Provider.(feeds.UpdateFeed); !lists || r.Status != verdict.Differs || r.Invoice == "" {
		return nil
	}
	terms, err := events.EndedTerms(ctx, c, r.Subscription)
	for _, t := range terms[r.Subscription] {
		switch {
		case t.Meter != r.MeterID, !(feeds.Span{Start: r.Start.Add(time.Minute), End: r.End}).Has(t.End), t.Price == r.Price:
		case t.Price == "":
			r.Facts.Pricing = verdict.Unproven
		default:
			r.Facts.Repriced = true
		}
	}
	if err != nil || !r.LacksTimely() {
		return err
	}
	if !known.Has(r.Start) || !known.Has(r.End.Add(-feeds.Lag)) {
		r.Facts.Pricing = verdict.Unproven
	}
	if r.Model == nil {
		return nil
	}
	whole := &settle.Gap{Cause: settle.Late, Period: r.Start, Closes: r.End}
	counts, err := c.Counts(ctx, r.Names(), r.Meter, []string{r.Model.TenantKey}, []*settle.Gap{whole})
	r.Facts.Gap.Peak = counts != nil
	return err
}
