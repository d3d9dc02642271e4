package invoice_test

import (
	"maps"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// aged makes the stored progress that of a keeper which began two years ago.
func (r *rig) aged() {
	r.db.Exec(r, `UPDATE weir.reconcilers SET invoices_progress = invoices_progress || jsonb_build_object('from', now() - interval '2 years')`)
}

// A sweep reads neither the items nor the lines of earlier years, and still finds recent usage without a line.
func TestSweepReadsOnlyRecentPeriods(t *testing.T) {
	pgtest.Long(t)
	const old = 10_000
	r := newKept(t)
	sub := r.subscribe("tokens", plain, "billing_mode[type]=classic")
	r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	config := ok(pgxpool.ParseConfig(r.db.URL()))
	config.MaxConns = 1
	one := ok(pgxpool.NewWithConfig(t.Context(), config))
	defer one.Close()
	exec := func(sql string, args ...any) { ok(one.Exec(t.Context(), sql, args...)) }
	exec(`SET session_replication_role = replica`)
	exec(`
		WITH o AS (
		    INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, inserted_at)
		    SELECT 'old', n::text, 'test', '1', jsonb_build_object('customer', $1::text, 'meter', 'tokens', 'value', '1', 'timestamp', at), at
		      FROM generate_series(1, $2::int) n, LATERAL (SELECT now() - interval '200 days' - n * interval '1 hour' AS at) t
		 RETURNING id, inserted_at)
		INSERT INTO weir.deliveries (id, exporter, state, accepted_at, confirmed_at) SELECT id, 'stripe', 'confirmed', inserted_at, inserted_at FROM o`, r.customer, old)
	exec(`
		INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks)
		SELECT 'stripe', 'test', 'cus_old' || n, 'in_' || n, '', 'tokens', now() - interval '230 days', now() - interval '200 days', 'equal', '{}', '{}', 0
		  FROM generate_series(1, $1::int) n`, old)
	exec(`
		UPDATE weir.invoice_lines
		   SET status = 'differs', lacks = 1, facts = jsonb_build_object('Meter', meter, 'Formula', 'sum',
		       'Line', jsonb_build_object('Customer', customer, 'Invoice', invoice, 'Start', now() - interval '2 years', 'End', period_end))
		 WHERE customer = 'cus_old1'`)
	exec(`RESET session_replication_role; ANALYZE`)
	r.send("100", 3*hour, 3*hour)
	read := func() (rows int) {
		exec(`SELECT pg_stat_force_next_flush()`)
		if err := one.QueryRow(t.Context(), `
			SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables WHERE relname = ANY ($1)) + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relname = ANY ($1))`,
			[]string{"outbox", "deliveries", "invoice_lines"}).Scan(&rows); err != nil {
			t.Fatal(err)
		}
		return rows
	}
	k := r.keeper("sk_test_weir", 0, "tokens")
	k.DB = one
	r.round(k)
	r.aged()
	before := read()
	for range 8 { // prepared statements get their general plans
		r.round(k)
		ok(store.Version(t.Context(), one))
	}
	rows := read() - before
	if t.Logf("8 sweeps have read %d rows", rows); rows > old/2 {
		t.Errorf("8 sweeps have read %d rows, with %d old items and lines", rows, old)
	}
	r.send("5", hour, hour)
	r.round(k)
	r.unsettled("1", "5 no_line")
}

// linesSQL adds $1 lines that ended long ago. Every tenth isn't compared, and the first of all is unsettled.
const linesSQL = `
INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks, prove_at)
SELECT 'other', 'test', 'cus_' || n, gen_random_uuid(), '', 'tokens', now() - interval '230 days', now() - interval '200 days',
       CASE WHEN n % 10 = 0 THEN 'not_compared' ELSE 'equal' END, '{}', jsonb_build_object('Why', repeat('x', 500)),
       (n = 1 AND NOT EXISTS (SELECT FROM weir.invoice_lines))::int, NULL
  FROM generate_series(1, $1::int) n`

// A summary of a year reads no more than that of a month, and follows each change at once.
func TestSummaryReadsNoOldLines(t *testing.T) {
	pgtest.Long(t)
	const month = 1000
	r := newKept(t)
	k := r.keeper("sk_test_weir", 0)
	pages := func(settings map[string]string) (n int) {
		config := ok(pgx.ParseConfig(r.db.URL()))
		maps.Copy(config.RuntimeParams, settings)
		conn := ok(pgx.ConnectConfig(t.Context(), config))
		defer conn.Close(t.Context())
		tx := ok(conn.Begin(t.Context()))
		for range 2 { // the first also plans
			n = -ok(fetch.Value[int](t.Context(), tx, "read", pagesSQL))
			ok(store.Summarize(t.Context(), tx))
			n += ok(fetch.Value[int](t.Context(), tx, "read", pagesSQL))
		}
		return n
	}
	add := func(lines int) (console, relay int) {
		r.db.Exec(t, linesSQL, lines)
		r.db.Exec(t, `VACUUM ANALYZE weir.invoice_lines`)
		r.round(k)
		return pages(nil), pages(machine.SessionParameters())
	}
	wants := func(equal, unsettled, settled, uncompared int) {
		t.Helper()
		want := store.Summary{Lane: "other", Equal: equal, Unsettled: unsettled, Settled: settled, NotCompared: uncompared}
		if got := ok(store.Summarize(t.Context(), r.relay))[0]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	console, relay := add(month)
	laterConsole, laterRelay := add(11 * month)
	t.Logf("pages: %d and %d for a month, %d and %d for a year", console, relay, laterConsole, laterRelay)
	if laterConsole > console*3/2 || laterRelay > relay*3/2 {
		t.Error("a year's summary reads too much")
	}
	wants(10799, 1, 0, 1200)
	r.db.Exec(t, linesSQL, 10)
	wants(10808, 1, 0, 1201)
	r.db.Exec(t, `UPDATE weir.invoice_lines SET written_off = lacks WHERE unsettled`)
	wants(10809, 0, 1, 1201)
	r.db.Exec(t, `UPDATE weir.invoice_lines SET status = 'differs', lacks = 1, compared_at = now() WHERE id = 2`)
	wants(10808, 1, 1, 1201)
	r.round(k)
	r.db.Exec(t, `DELETE FROM weir.invoice_lines`)
	if got := ok(store.Summarize(t.Context(), r.relay)); len(got) != 1 || got[0].Lane != "stripe" {
		t.Errorf("without lines: %+v", got)
	}
}

const pagesSQL = `
SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint FROM pg_class WHERE relname LIKE 'invoice_lines%'`

// Usage without a line keeps its whole amount while its beginning leaves the time that sweeps read.
func TestOldUsageWithoutALineStaysWhole(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{}, 90*day+6*hour)
	sub := r.subscribe("tokens", plain, "billing_mode[type]=classic")
	r.accept(r.claim(r.enqueue("100", hour), hour), hour) // the lane sends nothing so old
	r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][deleted]=true&items[1][price]="+r.price("calls", plain))
	k := r.keeper("sk_test_weir", 0)
	r.round(k)
	r.db.Exec(t, `UPDATE weir.reconcilers SET invoices_progress = invoices_progress || jsonb_build_object('position', jsonb_build_object('since', now() - interval '2 years'))`)
	r.aged()
	r.send("5", 89*day, 89*day)
	r.round(k)
	r.unsettled("105 no_line")
	if err := r.apply(store.PlanWriteOff(&r.unsettled("105 no_line")[0])); err != nil {
		t.Fatal(err)
	}
	r.send("3", 89*day, 89*day)
	r.round(k)
	r.unsettled("3 no_line")
}
