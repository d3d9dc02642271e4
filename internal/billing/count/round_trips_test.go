package count

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const earlyMeters = `
INSERT INTO weir.meters (meter, aggregate, mode, every, early_every)
SELECT a, a, 'test', '1 minute', '1 second' FROM unnest('{sum,count}'::text[]) a`

const followedTable = `
CREATE TABLE facts (tenant_key text, meter text, at timestamptz DEFAULT now(), weir_xact xid8 DEFAULT pg_current_xact_id());
CREATE INDEX ON facts (weir_xact);
CREATE VIEW weir.source_facts AS
SELECT tenant_key, meter, 1::numeric AS value, at, jsonb '{}' AS dimensions, NULL::text AS key, weir_xact AS xact FROM facts;
SELECT weir.attach_usage('facts');
SELECT weir.guard('source_facts')`

// woken is a relay that has nothing to do but the passes for which the stream wakes it.
type woken struct {
	*testing.T
	db      *pgtest.DB
	wire    *relaytest.Wire
	counter *Counter
	events  int
}

func newWoken(t *testing.T, db *pgtest.DB, url string) *woken {
	w := &woken{T: t, db: db, wire: relaytest.OpenWire(t, url)}
	w.counter = w.newCounter()
	return w
}

func (w *woken) newCounter() *Counter {
	c := &Counter{DB: w.wire, Interval: time.Hour, Logger: slog.New(slog.NewTextHandler(w.Output(), nil))}
	c.rounds().Delegate(pass.LargeRows)
	c.tick(w.Context())
	return c
}

// event records usage of a new tenant, and returns the round trips from the look to the commit of the tenant's items.
func (w *woken) event(table, meter string) (trips int) {
	w.Helper()
	w.events++
	tenant := fmt.Sprint(w.Name(), w.events)
	w.db.Exec(w.T, `INSERT INTO `+table+` (tenant_key, meter) VALUES ($1, $2)`, tenant, meter)
	looks := 0
	pgtest.Eventually(w.T, time.Minute, func() bool {
		looks++
		w.db.Exec(w.T, `UPDATE weir.cursors SET rests_until = NULL`)
		w.counter.extended = time.Now() // these chores follow the commit
		w.counter.surveyed = time.Now()
		trips = w.wire.Trips(func() { w.counter.look(w.Context()) })
		return text(w.T, w.db.Pool(), `SELECT count(*)::text FROM weir.outbox WHERE tenant_key = $1`, tenant) != "0"
	})
	if looks > 1 { // on a busy machine, a look may run out of time, which ends its connection
		w.event(table, meter)
		return w.event(table, meter)
	}
	return trips
}

// takes checks the round trips of an event, once the connection has prepared its statements.
func (w *woken) takes(want int, table, meter string) {
	w.Helper()
	w.event(table, meter)
	// The second event prepares the commands that the first has sent alone.
	if got := min(w.event(table, meter), w.event(table, meter)); got != want {
		w.Errorf("usage of %s in %s takes %d round trips, want %d", meter, table, got, want)
	}
}

// With the claim of its item, a quiet customer's event waits for 12 round trips.
func TestRoundTripsOfASmallPass(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, earlyMeters)
	for _, mode := range []string{"cache_statement", "cache_describe", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) {
			w := newWoken(t, db, db.URL()+"&default_query_exec_mode="+mode)
			w.takes(11, "weir.usage", "sum")
			w.takes(11, "weir.usage", "count")
		})
	}
}

func TestRoundTripsThroughAPooler(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, earlyMeters)
	for name, more := range map[string]string{
		"default":         "",
		"exec":            "&default_query_exec_mode=exec",
		"simple_protocol": "&default_query_exec_mode=simple_protocol",
	} {
		t.Run(name, func(t *testing.T) {
			newWoken(t, db, pgtest.Pooler(t, db.URL(), "transaction")+more).takes(11, "weir.usage", "sum")
		})
	}
}

func TestRoundTripsOfOtherPasses(t *testing.T) {
	const threshold = `INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity) VALUES ('', 'sum', 'alerts', 1)`
	for name, tt := range map[string]struct {
		setUp, table string
		trips        int
	}{
		"followed":  {setUp: followedTable, table: "facts", trips: 21},
		"threshold": {setUp: threshold, table: "weir.usage", trips: 15},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, earlyMeters)
			db.Exec(t, tt.setUp)
			newWoken(t, db, db.URL()).takes(tt.trips, tt.table, "sum")
		})
	}
}
