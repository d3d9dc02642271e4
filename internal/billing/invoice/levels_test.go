package invoice_test

import (
	"testing"
	"time"
)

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

// 50 seats are sent, and another level seconds before a flexible change. The new price gets its gain over the higher one.
func TestLevelInTheMinuteOfANewPrice(t *testing.T) {
	for name, tt := range map[string]struct {
		flushed, last int
		cancellation  string
		cents         int64
		books         books
	}{
		"falls, and stays lower": {flushed: 38, last: 44, books: books{Asked: 44}},
		"falls, and ends higher": {flushed: 38, last: 60, books: books{Asked: 60}},
		"rises":                  {flushed: 70, last: 80, books: books{Asked: 80}},
		"falls, and is invoiced": {flushed: 38, last: 44, cancellation: "invoice_now=true", cents: 50, books: books{Asked: -6}},
		"rises, and is invoiced": {flushed: 70, last: 80, cancellation: "invoice_now=true", cents: 60, books: books{Waived: 20}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			flush := r.zero.Truncate(time.Minute).Add(4*hour + 20*time.Second).Sub(r.zero)
			change := flush + 20*time.Second
			sub := r.subscribe("seats", oneCent, "")
			r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('seats', 'last', 'test', '0')`)
			r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
			const edge = `
				INSERT INTO weir.edges (tenant_key, at, added_at, kind, meters, learnt)
				VALUES ('t', $1, $1, $2, '{seats}', jsonb_build_object('seats', $3::text))`
			r.db.Exec(t, edge, r.zero, "period", r.customer)
			r.db.Exec(t, edge, r.zero.Add(day), "period", r.customer)
			r.countAndSend(50, hour, hour)
			r.countAndSend(tt.flushed, flush, flush)
			r.reprice(sub, change, oneCent, "")
			r.db.Exec(t, edge, r.zero.Add(change), "price", r.customer)
			r.countAndSend(tt.last, 6*hour, 6*hour)
			r.cancelNow(sub, 8*hour, tt.cancellation)
			r.settle(fullKey)
			if tt.cancellation != "" {
				r.pays(tt.cents)
			}
			r.hasBooks(tt.books)
		})
	}
}
