package invoice_test

import (
	"testing"
	"time"
)

// weir never learns when a price began. An hour has sent 2,451 before that time, and 1,234 since. Only the 1,234 may be
// on the wrong line, so a person who refunds what is listed gives back no more than the line bills.
func TestOnlyUsageSentSinceAnUnknownBoundIsInDoubt(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", oneCent, "")
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test')`)
	r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
	change := r.zero.Add(4 * hour).Truncate(hour).Add(23 * time.Minute).Sub(r.zero)
	flush := change - 5*time.Minute
	r.countAndSend(2451, flush, flush)
	r.db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER immutable`)
	r.db.Exec(t, `UPDATE weir.outbox SET inserted_at = $1`, r.zero.Add(flush))
	r.reprice(sub, change, oneCent, "")
	r.countAndSend(1234, change+2*time.Minute, 6*hour)
	r.settle(fullKey)
	r.pays(2451 + 1234)
	r.unsettled("1234 across_bound", "1234 across_bound")
}
