package invoice_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// countAndSend counts a row of raw usage. Its item is sent and confirmed at a time, which may be too long ago for a lane.
func (r *rig) countAndSend(value int, used, at time.Duration) {
	r.Helper()
	r.db.Exec(r, `INSERT INTO weir.usage (tenant_key, meter, value, key, at) VALUES ('t', $1, $2::int, $2::int, $3)`,
		r.meter, value, r.zero.Add(used))
	cutter := &pass.Cutter{DB: r.relay}
	ok(cutter.Cut(r.Context()))
	r.db.Exec(r, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
	ok(cutter.Cut(r.Context()))
	for _, form := range ok(fetch.Values[string](r.Context(), r.db.Pool(), "send", `
		UPDATE weir.deliveries d SET state = 'confirmed', first_attempt_at = $1, accepted_at = $1, confirmed_at = $1
		  FROM weir.outbox o
		 WHERE o.id = d.id AND d.open
		RETURNING format('event_name=%s&payload[value]=%s&payload[stripe_customer_id]=%s&timestamp=%s',
		                 payload ->> 'meter', payload ->> 'value', payload ->> 'customer',
		                 extract(epoch FROM (payload ->> 'timestamp')::timestamptz)::bigint)`, r.zero.Add(at))) {
		r.post(at, "/v1/billing/meter_events", form)
	}
}

// Three hours have the rows 10, 20, … 90, each in an item of its own. They are packed before the period's invoice is
// compared, or after that. Then a row comes late. Each unit costs a cent.
func TestPackingChangesNoBill(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		aggregate string
		late      int
		dropped   bool // by a change of price
		cents     int64
	}{
		"a sum":         {aggregate: "sum", late: 700, cents: 450 + 700},
		"a credit":      {aggregate: "sum", late: -400, cents: 450 - 400 + 5000},
		"dropped usage": {aggregate: "sum", late: 700, dropped: true, cents: 450 + 700},
		"a count":       {aggregate: "count", late: 700, cents: 10},
		"a level":       {aggregate: "last", late: 90, cents: 90},
		"a maximum":     {aggregate: "max", late: 700, cents: 700},
		"keys":          {aggregate: "unique", late: 700, cents: 10},
	} {
		for interval, months := range map[string]int{"month": 1, "year": 12} {
			for _, when := range []string{"before", "after"} {
				t.Run(fmt.Sprint(name, "/", interval, "/", when), func(t *testing.T) {
					age := time.Duration(months)*731*hour + 3*day
					r := newRigAt(t, sandbox.Readings{}, age)
					r.interval = interval
					meter := "tokens"
					if tt.aggregate == "last" {
						meter = "seats"
					}
					sub := r.subscribe(meter, oneCent, classicMode)
					r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ($1, $2, 'test')`, meter, tt.aggregate)
					r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
					r.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at)
						SELECT 't', ($1::timestamptz AT TIME ZONE 'UTC' + n * $2 * interval '1 month') AT TIME ZONE 'UTC'
						  FROM generate_series(0, 2) n`, r.zero, months)
					start := day
					if tt.dropped { // weir looks back only so far when it begins
						start = age - 20*day
					}
					start = r.zero.Add(start).Truncate(hour).Sub(r.zero)
					for i := range 9 {
						at := start + time.Duration(i)*20*time.Minute
						r.countAndSend(10*(i+1), at, at)
					}
					if tt.dropped {
						r.reprice(sub, age-15*day, oneCent, "")
					}
					pack := func(now string) {
						if when != now {
							return
						}
						aged.Backdate(t, r.db.Pool(), "d.first_attempt_at")
						if n := aged.Pack(t, r.relay); n < 9 {
							t.Errorf("packed %d items, want 9 or more", n)
						}
					}
					pack("before")
					r.settle("sk_test_weir")
					r.hasBooks(books{})
					pack("after")
					if tt.late < 0 {
						r.use("5000", age)
					}
					r.countAndSend(tt.late, age-10*day, age)
					r.settle("sk_test_weir")
					r.hasBooks(books{})
					r.pays(tt.cents)
				})
			}
		}
	}
}
