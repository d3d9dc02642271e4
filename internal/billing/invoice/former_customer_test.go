package invoice_test

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/count"
)

// A level of 50 is on its way to the old price's line, so the new price gets nothing. The tenant leaves, and the level
// then turns out to have missed that line. It has left with its tenant, so the new price still gets nothing.
func TestMissedLevelLeavesWithItsTenant(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{}, 10*hour)
	sub := r.subscribe("seats", oneCent, "")
	pass := func() { // in which the level's own window is due
		r.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE rows > 0`)
		ok(0, (&count.Counter{DB: r.relay}).Once(t.Context()))
	}
	const edge = `
		INSERT INTO weir.edges (tenant_key, at, added_at, kind, meters, learnt)
		VALUES ('t', $1, $1, $2, '{seats}', jsonb_build_object('seats', $3::text))`
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('seats', 'last', 'test', '0')`)
	r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('t', $1, true)`, r.customer)
	r.db.Exec(t, edge, r.zero, "period", r.customer)
	r.db.Exec(t, edge, r.zero.Add(day), "period", r.customer)
	r.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'seats', 50, $1)`, r.zero.Add(hour))
	pass()
	pass()
	r.db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER immutable`)
	r.db.Exec(t, `UPDATE weir.outbox SET inserted_at = $1`, r.zero.Add(2*hour))

	r.reprice(sub, 4*hour, oneCent, "")
	r.db.Exec(t, `UPDATE weir.periods SET item = $1`, sub.Items.Data[0].ID)
	r.db.Exec(t, edge, r.zero.Add(4*hour), "price", r.customer)
	pass()

	r.db.Exec(t, `UPDATE weir.payers SET noted_at = $1`, r.zero)
	r.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_next'`)
	r.db.Exec(t, `UPDATE weir.payers SET noted_at = $1, since = $1 WHERE customer = 'cus_next'`, r.zero.Add(5*hour))
	pass()
	r.sendPending(6 * hour)
	pass()
	r.sendPending(7 * hour)
	r.pays(0)
}
