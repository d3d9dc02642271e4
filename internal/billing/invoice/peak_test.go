package invoice_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// sendCounted counts all recorded usage, and sends its items as a relay would have at a time.
func (r *rig) sendCounted(at time.Duration) {
	for range 2 {
		r.db.Exec(r, `UPDATE weir.windows SET next_at = now()`)
		ok(0, (&count.Counter{DB: r.relay}).Once(r.Context()))
	}
	r.sendPending(at)
}

func (r *rig) sendPending(at time.Duration) {
	const pending = `SELECT id FROM weir.deliveries WHERE state = 'pending' ORDER BY id`
	for _, id := range ok(fetch.Values[int64](r.Context(), r.db.Pool(), "read", pending)) {
		item := r.claim(id, at)
		r.deliver(item, at)
		r.accept(item, at)
	}
}

// Two tenants have 45 seats each, and another level too late for a flexible change. The customer then leaves without an
// invoice. The new price has only sent its gain over 90, but the period's level goes on record.
func TestUninvoicedPeriodRecordsItsLevel(t *testing.T) {
	pgtest.Long(t)
	for _, tt := range []struct{ late, last, recorded int64 }{{80, 80, 160}, {40, 30, 80}, {40, 43, 86}, {0, 60, 120}} {
		t.Run(fmt.Sprint(tt.late, " and ", tt.last), func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("seats", oneCent, "")
			r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('seats', 'last', 'test', '0')`)
			r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', $1), ('b', $1)`, r.customer)
			edge := func(kind string, at time.Duration) {
				r.db.Exec(t, `
					INSERT INTO weir.edges (tenant_key, at, added_at, kind, meters, learnt)
					SELECT tenant_key, $1, $1, $2, '{seats}', jsonb_build_object('seats', customer) FROM weir.customers`,
					r.zero.Add(at), kind)
			}
			level := func(value int64, at, sent time.Duration) {
				r.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT tenant_key, 'seats', $1, $2 FROM weir.customers`,
					value, r.zero.Add(at))
				r.sendCounted(sent)
			}
			edge("period", 0)
			edge("period", day)
			level(45, hour, hour)
			r.reprice(sub, 4*hour, oneCent, "")
			edge("price", 4*hour)
			level(tt.late, 3*hour, 5*hour)
			level(tt.last, 6*hour, 6*hour)
			r.cancelNow(sub, 8*hour, "")
			r.settle(fullKey)
			r.hasBooks(books{Asked: tt.recorded})
		})
	}
}
