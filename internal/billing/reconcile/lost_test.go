package reconcile_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// A lost history has sent hours of which this one has no item. They are compared once, for the customers that have items or
// windows around that time.
func TestHoursOfALostHistory(t *testing.T) {
	for onlyInDoubt, want := range map[bool]string{false: "cus_items cus_window", true: "cus_window"} {
		r := newRig(t, sandbox.Config{})
		r.config.OnlyInDoubt = onlyInDoubt
		r.send(usage{"cus_items", "tokens", "1", -10 * time.Hour})
		r.round()
		r.db.Exec(r, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test')`)
		r.db.Exec(r, `INSERT INTO weir.windows (source, tenant_key, meter, from_at, to_at, last_at, dimensions, aggregate, rows, value, total)
			VALUES ('usage', 'cus_window', 'tokens', $1, $2, $1, '{}', 'sum', 2, 0, 0)`, r.hour, r.hour.Add(time.Hour))
		for i, customer := range []string{"cus_items", "cus_window"} {
			r.deliver([]machine.Item{{Exporter: "stripe", Mode: "test", MappingVersion: "1", SubjectKind: "usage", Identity: [32]byte{byte(i + 1)},
				InsertedAt: time.Now(), Payload: r.payload(usage{customer, "tokens", "20", minute})}})
		}
		r.db.Exec(r, `INSERT INTO weir.home (history, gaps) VALUES (`+machine.HistorySQL+`, tstzmultirange(tstzrange($1, $2)))
			ON CONFLICT (one) DO UPDATE SET gaps = excluded.gaps`, r.hour.Add(70*minute), r.hour.Add(80*minute))
		r.config.RequestsPerHour = 2 // so each round compares one customer
		for range 3 {
			r.db.Exec(r, `UPDATE weir.reconcilers SET reads = 2`)
			r.round()
		}
		drifts, err := reconcile.Drifts(t.Context(), r.pool, reconcile.Listing{Limit: 10})
		var got []string
		for _, d := range drifts {
			if got = append(got, d.Customer); d.Found.String() != "20" || !d.Hour.Equal(r.hour) || !strings.Contains(d.Why, "failover") {
				t.Errorf("got %+v", d)
			}
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("want drifts of %s, got %v, %v", want, got, err)
		}
		if r.count(`SELECT count(lost_until) FROM weir.reconcilers`) != 1 {
			t.Error("the lost time would be compared again")
		}
	}
}
