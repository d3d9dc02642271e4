package invoice_test

import "testing"

// Release 0.4.0 dates the items of a time-weighted window at its start. If a late edge splits it within that
// minute, what it had sent may be on either invoice.
func TestLevelsThatWereSplitInABoundsMinute(t *testing.T) {
	a, b := newPair(t)
	b.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'time_weighted', 'test')`)
	b.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ($1, $2)`, b.customer, b.zero.Add(day))
	b.db.Exec(t, `
		INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted, revision, first_at, last_at, billed_at)
		SELECT 'usage', $1, 'tokens', at, '{}', at + interval '1 hour', 'time_weighted', 0, 0, 4, 4, 2, at, at, at - interval '1 second'
		  FROM date_trunc('minute', $2::timestamptz) at`, b.customer, b.zero.Add(day))
	a.round(a.before(b))
	a.unsettled("4 across_bound", "4 across_bound")
}
