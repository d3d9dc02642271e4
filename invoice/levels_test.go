package invoice_test

import "testing"

// A tenant moves to another customer just after a change of price, and before weir has learnt of that change. So the
// tenant's edge is the new customer's, and doesn't tell what the former customer's line bills.
func TestLevelBeforeAnotherCustomersNewPriceIsNoSurplus(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("seats", oneCent, "")
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('seats', 'last', 'test', '0')`)
	r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
	const edge = `
		INSERT INTO weir.edges (tenant_key, at, added_at, kind, meters, learnt)
		VALUES ('t', $1, $1, $2, '{seats}', jsonb_build_object('seats', $3::text))`
	r.db.Exec(t, edge, r.zero, "period", r.customer)
	r.countAndSend(7, hour, hour)
	r.reprice(sub, 4*hour, oneCent, "")
	r.db.Exec(t, `
		INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer)
		VALUES ('t', 'stripe', $1, '-infinity', true, $2), ('t', 'stripe', $3, $3, true, 'cus_next')`,
		r.zero, r.customer, r.zero.Add(5*hour))
	r.db.Exec(t, edge, r.zero.Add(4*hour), "price", "cus_next")
	r.cancelNow(sub, 8*hour, "invoice_now=true")
	r.policyDoes(r.withPolicy(), "carried 0, off 0, policy 0, person 0")
}
