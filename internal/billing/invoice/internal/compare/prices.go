package compare

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
)

// The line of a new price may show the whole period, and bill only the usage since the change. The standing policy must
// tell that from usage which the provider has lost. So for its meters such a line begins with its price, and the
// earlier usage is on another line or on none.

// pricedFromSQL returns when the prices of some lines began, if that is within their periods. A line keeps the start
// that it had when something was decided about it. It also returns the exact start, or the end of the first minute,
// and Facts.Follows.
const pricedFromSQL = `
SELECT l.n, price.begins,
       (SELECT coalesce(max(p.begins), price.begins + interval '1 minute') FROM weir.periods p
         WHERE (p.exporter, p.subscription) = ($1, l.subscription)
           AND date_trunc('minute', p.begins, 'UTC') = price.begins),
       coalesce(s.facts -> 'Follows', '{}')
  FROM unnest($3::text[], $4::text[], $5::text[], $6::text[], $7::text[], $8::timestamptz[], $9::timestamptz[])
       WITH ORDINALITY l (customer, invoice, part, subscription, price, begins, ends, n)
  LEFT JOIN LATERAL (
       SELECT * FROM weir.invoice_lines
        WHERE (exporter, mode, customer, invoice, part) = ($1, $2, l.customer, l.invoice, l.part)
       OFFSET 0) s ON true,
       LATERAL (SELECT greatest(l.begins, coalesce(
           CASE WHEN s.carries > 0 OR s.written_off <> 0 OR s.period_start > l.begins THEN s.period_start END,
           (SELECT date_trunc('minute', max(at), 'UTC')
              FROM (SELECT p.begins FROM weir.periods p -- it forgets within a long period, but needs no events
                     WHERE (p.exporter, p.subscription, p.price) = ($1, l.subscription, l.price)
                       AND (p.repriced OR p.begins = p.added)
                     UNION ALL
                    SELECT t.ends FROM weir.terms t
                     WHERE (t.exporter, t.subscription, t.next_price) = ($1, l.subscription, l.price)
                       AND t.price <> l.price) began (at)
             WHERE at < l.ends AND ($10::bool[])[l.n]))) AS begins
        OFFSET 0) price`

// startAtPrices moves the start of each line to that of its price, and notes the second of that start and the
// line that is known to end there.
func (c *comparison) startAtPrices(ctx context.Context) error {
	lines := c.lines
	may, err := fetch.Value[bool](ctx, c.DB, "read privileges",
		`SELECT every(has_table_privilege('weir.' || t, 'SELECT')) FROM unnest('{periods,terms,invoice_lines}'::text[]) t`)
	if err != nil || !may {
		return err
	}
	var customers, invoices, parts, subscriptions, prices []string
	var starts, ends []time.Time
	var wanted []bool
	for i := range lines {
		l := &lines[i]
		customers = append(customers, l.Customer)
		invoices = append(invoices, l.Invoice)
		parts = append(parts, l.Part())
		subscriptions = append(subscriptions, l.Subscription)
		prices = append(prices, l.Price)
		starts = append(starts, l.Start)
		ends = append(ends, l.End)
		wanted = append(wanted, c.HasPolicy(l.Meter) && l.Why == "" && !l.Sharp)
	}
	var n int
	var follows verdict.EarlierLine
	var begins, exact time.Time
	rows := fetch.Rows(ctx, c.DB, "read when prices began", pricedFromSQL,
		c.Lane, c.Records.Mode(), customers, invoices, parts, subscriptions, prices, starts, ends, wanted)
	return rows.Each([]any{&n, &begins, &exact, &follows}, func() error {
		lines[n-1].StartAt(begins.UTC(), exact, follows)
		follows = verdict.EarlierLine{}
		return nil
	})
}
