package console

import "testing"

// A large free tier is one problem, with its largest customers, and hides no other line.
func TestConsoleAsksOnceWhetherUsageIsFree(t *testing.T) {
	p := newPlant(t)
	p.db.Exec(t, `
INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks)
SELECT 'stripe', 'test', 'cus_' || n, '', '', 'tokens', now(), now(), 'differs',
       jsonb_build_object('customer', 'cus_' || n, 'meter', 'tokens', 'status', 'differs'),
       CASE n WHEN 1 THEN '{}'::jsonb ELSE '{"Question": {"answer": "no_subscription"}}' END, n
  FROM generate_series(1, 1200) n`)
	p.get("/queue").has("nobody has said that it is free", "cus_1200", "of other customers", "usage.unbilled.free: [no_subscription]",
		"1 invoice line differs")
}
