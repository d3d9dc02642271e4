package store

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

const waiversSQL = `
SELECT customer, invoice, part, written_off, coalesce(facts -> 'Shared', '{}'), facts ? 'Shared'
  FROM weir.invoice_lines
 WHERE exporter = $1 AND mode = $2 AND customer = ANY ($3)
   AND (written_off <> 0 OR (facts #>> '{Shared,Seen}')::numeric <> 0)`

// readWaivers returns, for each database, what it has written off for the customers' lines: by customer, invoice and part.
func readWaivers(ctx context.Context, c *scope.Config, customers []string) ([]map[[3]string]verdict.Waiver, error) {
	all := make([]map[[3]string]verdict.Waiver, len(c.Ledger()))
	return all, c.Ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		all[i] = map[[3]string]verdict.Waiver{}
		var key [3]string
		var w verdict.Waiver
		rows := fetch.Rows(ctx, d.DB, "read what was written off",
			waiversSQL, c.Lane, c.Records.Mode(), customers)
		return rows.Each([]any{&key[0], &key[1], &key[2], &w.Amount, &w.Shared, &w.Joined}, func() error {
			all[i][key] = w
			w = verdict.Waiver{}
			return nil
		})
	})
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

// TakeOver moves the lines that wait for a person in other databases into the first one, however old they are.
func TakeOver(ctx context.Context, c *scope.Config) error {
	return c.Ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		if i == 0 {
			return nil
		}
		lines, err := fetch.Values[string](ctx, d.DB, "read invoice lines", waitingSQL, c.Lane)
		if err != nil {
			return fetch.Wrap("take over invoice lines", err)
		}
		for _, line := range lines {
			if _, err := c.DB.Exec(ctx, takeSQL, line); err != nil {
				return fetch.Wrap("take over invoice lines", err)
			}
			if _, err := d.DB.Exec(ctx, leaveSQL, line); err != nil {
				return fetch.Wrap("take over invoice lines", err)
			}
		}
		return nil
	})
}
