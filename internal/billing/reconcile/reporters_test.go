package reconcile_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/reporters"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// handOver puts a meter into shadow mode ten hours ago, and has weir bill it from the rig's hour on.
func (r *rig) handOver(meter, aggregate string) {
	r.db.Exec(r, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ($1, $2, 'test')`, meter, aggregate)
	r.db.Exec(r, `
INSERT INTO weir.cutovers (meter, tenant_key, at, route, decided_at)
VALUES ($1, '', '-infinity', NULL, now() - interval '10 hours'),
       ($1, '', $2, '{"lane": "stripe", "account": "", "mapping_version": "1", "payload": {}, "needs_customer": false}', now())`, meter, r.hour)
}

func (r *rig) window(customer, meter, aggregate string, at time.Duration, total int) {
	r.db.Exec(r, `
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
VALUES ('usage', $1, $2, $3, '{}', $3::timestamptz + '1 hour', $4, 1, $5, $5, $3)`, customer, meter, r.hour.Add(at), aggregate, total)
}

// oldJob reports usage that weir has no item for.
func (r *rig) oldJob(u usage) {
	r.refs++
	it := machine.Item{Exporter: "stripe", Mode: "test", MappingVersion: "1", SubjectKind: "usage", Payload: r.payload(u), InsertedAt: time.Now()}
	copy(it.Identity[:], fmt.Sprint("old job ", r.refs))
	r.deliver([]machine.Item{it})
}

// weir's own items never look like another job's, in whatever state they are.
func TestReportersTellItemsFromAnotherJob(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.handOver("tokens", "sum")
	r.handOver("seats", "last")
	r.window("cus_1", "tokens", "sum", -time.Hour, 5)
	r.window("cus_1", "seats", "last", -2*time.Hour, 3)
	r.window("cus_1", "seats", "last", -time.Hour, 3)
	r.oldJob(usage{"cus_1", "tokens", "5", -time.Hour})
	r.oldJob(usage{"cus_1", "seats", "3", -2 * time.Hour})
	r.send(usage{"cus_1", "tokens", "7", 0}, usage{"cus_1", "seats", "4", 0})
	r.round()
	r.doubt(usage{"cus_1", "tokens", "11", 0}, true)
	r.enqueue(usage{"cus_1", "tokens", "-7", 0})
	r.deliver(r.claim(r.enqueue(usage{"cus_1", "tokens", "13", time.Hour})))
	compare := func(want string) {
		t.Helper()
		found, err := r.reconciler().CompareReporters(t.Context(), reconcile.Query{MaxRequests: 10})
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		for _, s := range found.Series {
			got[s.Meter] = fmt.Sprint(s.Shadowed, len(s.Differ), len(s.Doubled))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("want %s, got %+v", want, found)
		}
	}
	compare("map[seats:2 0 0 tokens:1 0 0]")
	r.oldJob(usage{"cus_1", "tokens", "1", 0})
	r.oldJob(usage{"cus_1", "tokens", "1", 2 * time.Hour})
	r.oldJob(usage{"cus_1", "seats", "2", time.Minute})
	r.oldJob(usage{"cus_1", "seats", "9", -time.Hour})
	compare("map[seats:2 1 1 tokens:1 0 2]")
}

// With 10,000 customers and the default allowance, one round finds a job that goes on: in an hour that isn't over, and in
// which weir has sent nothing.
func TestRoundFindsTheOldJobAmongMany(t *testing.T) {
	pgtest.Long(t)
	r := newRig(t, sandbox.Config{})
	r.config.RequestsPerHour, r.config.Interval = 0, 0
	r.handOver("tokens", "sum")
	r.db.Exec(t, `
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
SELECT 'usage', 'cus_' || g, 'tokens', $1, '{}', $1::timestamptz + '1 hour', 'sum', 1, 1, 1, $1 FROM generate_series(1, 10000) g`, r.hour)
	r.window("cus_4711", "tokens", "sum", 5*time.Hour, 8)
	r.oldJob(usage{"cus_4711", "tokens", "8", 5 * time.Hour})
	r.round()
	found, err := reporters.ReadWatches(t.Context(), r.pool)
	if err != nil || len(found) != 1 {
		t.Fatalf("got %+v, %v", found, err)
	}
	if w := found[0]; w.Doubled != 1 || w.Example.Customer != "cus_4711" || w.Series != 10000 || w.Seen > 10 || w.Error != "" {
		t.Errorf("got %+v", w)
	}
	if spent := r.count(`SELECT sum(value::bigint)::bigint FROM weir.reconcilers, jsonb_each_text(spent)`); spent < 10 || spent > 11 {
		t.Errorf("the round has made %d requests", spent)
	}
}
