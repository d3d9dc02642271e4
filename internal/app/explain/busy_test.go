package explain

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// busyHour is the first of the hours that early fills.
var busyHour = begins.Add(day)

// early gives acme's meter calls some hours with an accepted item of 2 in each of their first seconds.
func (w *world) early(hours, seconds int) {
	w.force(fmt.Sprintf(`
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted,
                          revision, first_at, last_at, billed_at, destination)
SELECT 'usage', 'acme', 'calls', at, '{}', at + '1 hour', 'count', 2 * n, 2 * n, 2 * n, 2 * n, n, at, last, last,
       '{"lane": "stripe", "account": "", "mode": "test", "customer": "cus_1", "meter": "calls"}'
  FROM generate_series(0, %d - 1) h, CAST(%d AS int) n, CAST('%s'::timestamptz + h * interval '1 hour' AS timestamptz) at,
       CAST(at + (n - 1) * interval '1 second' AS timestamptz) last;
WITH made AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, inserted_at, payload)
    SELECT 'acme', 'window', a.ref || '/' || n, 'test', '1', at, jsonb_build_object('customer', 'cus_1', 'meter', 'calls',
           'value', '2', 'timestamp', to_char(at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
      FROM weir.windows w, LATERAL (SELECT * FROM weir.address(w) OFFSET 0) a, generate_series(1, w.revision) n,
           CAST(from_at + (n - 1) * interval '1 second' AS timestamptz) at
     WHERE w.meter = 'calls'
     ORDER BY at
 RETURNING id, inserted_at, hashtextextended(encode(identity, 'hex'), 0) AS hash
)
INSERT INTO weir.deliveries (id, identity_hash, exporter, state, from_state, attempts, lease_token, first_attempt_at, accepted_at)
SELECT id, hash, 'stripe', 'accepted', 'leased', 1, 1, inserted_at, inserted_at FROM made`, hours, seconds, busyHour.Format(time.RFC3339)))
}

func (w *world) skipping() Config {
	c := configOf(Database{Pool: w.pool})
	c.manyItems = 100
	return c
}

func TestEarlyItemsCostNothingToExplain(t *testing.T) {
	t.Parallel()
	work := func(seconds int) relaytest.Work {
		w := newWorld(t)
		w.early(3, seconds)
		r := &reader{Report: &Report{Customers: []string{"cus_1"}}, config: w.skipping(), cancelled: []string{}}
		d := &source{tenants: []string{"acme"}}
		return relaytest.Measure(t, w.db.URL(), func(conn *pgx.Conn) {
			w.must(r.readUsage(t.Context(), conn, d, []time.Time{begins, ends}, nil))
		})
	}
	few := work(100)
	many := work(1000)
	if many.Rows > few.Rows+100 {
		t.Errorf("%d rows for 300 items, and %d for 3,000; the most in %s", few.Rows, many.Rows, many.Heaviest)
	}
}

// All items are enqueued while a busy window is open, so none is read by the index of customers.
func TestHourlyTotalsGiveTheSameBills(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.early(3, 150)
	for _, meter := range []string{"tokens", "seats", "users", "stored"} {
		w.use("acme", meter, day+10*time.Minute, 7, "a")
	}
	w.use("beta", "tokens", 3*day, 9, "b")
	w.enqueue("usage", "same meter", day+time.Hour, 1000, `{"meter": "calls"}`, "")
	w.enqueue("usage", "other meter", day+time.Hour, 50, `{"meter": "events"}`, "")
	w.enqueue("carry", "carried", day+time.Hour, 30, `{"meter": "calls"}`, "")
	w.exec(`INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
		SELECT 'weir', 'carry', id, 'pending', 'pending', 'late' FROM weir.outbox WHERE subject_kind = 'carry'`)
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
		SELECT 'acme', 'adjustment', 'c', 'test', '1', jsonb_build_object('cancel', 'weir_' || encode(identity, 'hex'))
		  FROM weir.outbox WHERE id = 4`)
	w.sendInTime()
	w.force(`
		UPDATE weir.outbox SET inserted_at = '` + busyHour.Add(time.Minute).Format(time.RFC3339) + `' WHERE id > 450;
		UPDATE weir.deliveries SET state = 'pending', accepted_at = NULL WHERE id = 1;
		UPDATE weir.deliveries SET state = 'rejected', accepted_at = NULL, last_error = 'refused' WHERE id IN (2, 3);
		INSERT INTO weir.buckets (exporter, mode, meter, customer, hour, events, value)
		SELECT exporter, mode, payload ->> 'meter', 'cus_1', date_trunc('hour', (payload ->> 'timestamp')::timestamptz, 'UTC'),
		       count(*), sum((payload ->> 'value')::numeric)
		  FROM weir.items WHERE id > 4 AND payload ? 'customer' GROUP BY 1, 2, 3, 5`)
	store := machine.NewStore(w.pool, machine.DefaultPolicy())
	w.must(store.Abandon(t.Context(), 3, machine.Rejected, machine.Operator{Actor: "support", Reason: "a test"}))

	figures := func(b *Bill) string {
		text, err := json.Marshal(b.Detail)
		w.must(err)
		return fmt.Sprint(b.Meter, " ", written(b.Ledger), " ", days(b), " ", string(text))
	}
	skipped := read(t, w.skipping(), Query{Name: "cus_1", Hour: busyHour})
	all := read(t, w.skipping(), Query{Name: "cus_1", Hour: busyHour, AllItems: true})
	same(t, fmt.Sprint(len(skipped.Bills), len(all.Bills)), "6 6")
	for i := range min(len(skipped.Bills), len(all.Bills)) {
		same(t, figures(skipped.Bills[i]), figures(all.Bills[i]))
	}
	same(t, written(skipped.Bills[0].Ledger), "1900 unsent-2 rejected-2 abandoned-2 cancelled-2 carried+30 = 1922")
	says(t, skipped.Bills[0].Notes, "--all-items")

	// Until it is confirmed, a producer's own item can't be seen. That must not look like a fault.
	w.force(`DELETE FROM weir.buckets`)
	w.invoice(lineOf("events", 1))
	r := read(t, w.skipping(), Query{Name: "in_1"})
	bills(t, r, "events 0 = 0 unread_items+1 = 1")
	same(t, r.Unexplained(), "0")
}

func TestBusyHourIsSummarized(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.early(2, 150)
	w.force(`UPDATE weir.deliveries SET state = 'rejected', accepted_at = NULL, last_error = 'refused' WHERE id = 2`)
	for _, c := range []Config{w.skipping(), configOf(Database{Pool: w.pool})} {
		hour := read(t, c, Query{Name: "acme", Hour: busyHour, Summarize: true}).Bills[0].Detail
		same(t, fmt.Sprint(hour.Statuses, hour.Summarized, len(hour.Items)), "[{Accepted 149 298} {Refused 1 2}] true 0")
		hour = read(t, c, Query{Name: "acme", Hour: busyHour, Skip: 100}).Bills[0].Detail
		same(t, fmt.Sprint(len(hour.Items), hour.Items[0].ID, hour.More), "50 101 false")
	}
}
