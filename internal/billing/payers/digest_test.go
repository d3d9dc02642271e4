package payers_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

const freeAccounts = 20_000

// crowd returns a world with many free accounts and a payer. scans returns how often do reads as many rows of a table.
func crowd(t *testing.T) (w *world, scans func(table string, do func()) float64) {
	w = newWorld(t)
	one, err := connect.Open(t.Context(), w.db.URL(), 1, machine.SessionParameters()) // so its statistics are complete
	w.must(err)
	t.Cleanup(one.Close)
	w.mirror.DB = one
	w.learner.DB = one
	w.exec(`INSERT INTO accounts SELECT 'free_' || n FROM generate_series(1, $1::int) n`, freeAccounts)
	w.exec(`BEGIN; SET LOCAL session_replication_role = replica;
		INSERT INTO weir.customers (tenant_key, mirrored) SELECT tenant_key, true FROM accounts;
		INSERT INTO weir.payers SELECT tenant_key, 'stripe', now() - interval '9 days', '-infinity', true FROM accounts;
		COMMIT`)
	w.subscribe("a", -day, 29*day)
	w.say(-day, `INSERT INTO accounts VALUES ('a', 'a')`)
	w.exec(`ANALYZE weir.customers, weir.payers; SELECT pg_stat_force_next_flush()`)
	w.learn()
	read := func(table string) float64 {
		for _, sql := range []string{`SELECT pg_stat_force_next_flush()`, `SELECT`} {
			_, err := one.Exec(t.Context(), sql)
			w.must(err)
		}
		rows, err := fetch.Value[float64](t.Context(), one, "rows", `
			SELECT sum(pg_stat_get_tuples_returned(oid))::float8
			  FROM (SELECT $1::regclass::oid UNION SELECT indexrelid FROM pg_index WHERE indrelid = $1::regclass) r (oid)`, table)
		w.must(err)
		return rows
	}
	return w, func(table string, do func()) float64 {
		before := read(table)
		do()
		return (read(table) - before) / freeAccounts
	}
}

// While nothing changes, a copy reads the accounts once, and neither it nor a round of periods reads the free tenants.
func TestFreeAccountsCostOneScan(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	w, scans := crowd(t)
	idle := func() {
		w.must(w.mirror.Copy(t.Context()))
		w.exec(`UPDATE weir.audits SET next_at = now(), result = result::jsonb - 'woken' WHERE kind = 'periods/stripe'`)
		_, err := w.learner.RunIfDue(t.Context())
		w.must(err)
	}
	idle() // it takes the first glance
	for table, most := range map[string]float64{"public.accounts": 1.1, "weir.customers": 0.1, "weir.payers": 0.1} {
		if got := scans(table, idle); got > most {
			t.Errorf("%.1f scans of %s, want at most %v", got, table, most)
		}
	}

	// Each kind of change arrives.
	has := func(change, want string) {
		t.Helper()
		w.exec(change)
		w.must(w.mirror.Copy(t.Context()))
		got, err := fetch.Value[string](t.Context(), w.pool, "customers", `
			SELECT concat_ws(' ', count(*) - $1, string_agg(customer || coalesce(meters::text, ''), ' ' ORDER BY customer))
			  FROM weir.customers`, freeAccounts)
		if err != nil || got != want {
			t.Errorf("after %s: got %q, %v; want %q", change, got, err, want)
		}
	}
	has(`UPDATE accounts SET customer = 'b' WHERE tenant_key = 'free_7'`, "1 a b")
	has(`UPDATE accounts SET meters = '{}' WHERE customer = 'b'`, "1 a b{}")
	has(`DELETE FROM accounts WHERE customer = 'b'`, "0 a")
	has(`INSERT INTO accounts VALUES ('c', 'c'), ('c', 'd')`, "0 a")
	has(`SELECT`, "0 a")
	w.reports("payers.row:c")
	has(`DELETE FROM accounts WHERE customer = 'd'`, "1 a c")
	w.reports("")
	has(`DELETE FROM weir.customers WHERE customer = 'c';
		UPDATE weir.audits SET result = result::jsonb - 'whole' WHERE kind = 'customers/digests'`, "1 a c")

	// A pass leaves the copy to the job, unless a flush waits for a tenant that weir doesn't know.
	w.mirror.Wake = make(chan struct{}, 1)
	prepare := func() { w.mirror.Prepare(t.Context()) }
	w.exec(`INSERT INTO accounts VALUES ('new', 'new')`)
	w.use("new", "tokens", -2*time.Hour, 1)
	w.bills("no_customer new 1")
	w.exec(`UPDATE weir.windows SET held = NULL, next_at = now() + interval '4s'`)
	if got := scans("public.accounts", prepare); got > 0.1 || len(w.mirror.Wake) != 1 {
		t.Errorf("a pass has waited for %.1f scans, and woken the job %d times", got, len(w.mirror.Wake))
	}
	w.exec(`INSERT INTO weir.flushes (tenant_key) VALUES ('new')`)
	if got := scans("public.accounts", prepare); got < 1 {
		t.Error("a flush hasn't waited for its tenant")
	}
}

// Of an idle usage.customers_query, only the rows with a customer are computed. What can change a bill still arrives at once.
func TestIdleQueryIsOnlyGlancedAt(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	w, _ := crowd(t)
	w.mirror.View = follow.CustomersView
	w.exec(`CREATE SEQUENCE named;
		CREATE FUNCTION name_of(text) RETURNS text STABLE LANGUAGE plpgsql
		    AS 'BEGIN PERFORM nextval(''public.named''); RETURN NULL; END';
		INSERT INTO weir.customers_query VALUES ('', 'SELECT tenant_key, customer::text, paying, meters::text[], NULL::text,
		                                                     public.name_of(tenant_key) FROM public.accounts')`)
	copies := func(change, check string) {
		t.Helper()
		w.must(w.mirror.Copy(t.Context())) // it finds no difference
		w.exec(change)
		w.must(w.mirror.Copy(t.Context()))
		if holds, err := fetch.Value[bool](t.Context(), w.pool, "check", check); !holds {
			t.Errorf("after %s, this doesn't hold: %s (%v)", change, check, err)
		}
	}
	const row = ` FROM weir.customers WHERE tenant_key = `
	copies(`SELECT setval('named', 1)`, `SELECT last_value < 10 FROM public.named`)
	copies(`UPDATE accounts SET paying = false WHERE customer = 'a'`, `SELECT NOT paying`+row+`'a'`)
	copies(`UPDATE accounts SET customer = NULL WHERE customer = 'a'`, `SELECT customer IS NULL`+row+`'a'`)
	copies(`INSERT INTO accounts VALUES ('b')`, `SELECT true`+row+`'b'`)
	copies(`UPDATE accounts SET tenant_key = 'c' WHERE tenant_key = 'b'; INSERT INTO weir.flushes (tenant_key) VALUES ('c')`,
		`SELECT true`+row+`'c'`)
}

// News of some tenants doesn't have the free usage of all others judged again.
func TestNewsReadsNoFreeUsageOfOthers(t *testing.T) {
	t.Parallel()
	const active = 300
	w, scans := crowd(t)
	w.use("a", "tokens", -2*time.Hour, 1)
	cut := func() {
		_, err := (&pass.Cutter{DB: w.mirror.DB.(*connect.Pool)}).Cut(t.Context())
		w.must(err)
	}
	cut()
	w.exec(`ANALYZE weir.windows`)
	w.exec(`INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at, free)
		SELECT source, 'free_' || n, meter, from_at, dimensions, to_at, aggregate, 1, 1, 1, last_at, 1
		  FROM weir.windows, generate_series(1, $1::int) n`, active)
	w.exec(`INSERT INTO accounts VALUES ('b', 'b'), ('c', 'c')`)
	w.must(w.mirror.Copy(t.Context()))
	if rows := scans("weir.payers", cut) * freeAccounts; rows >= active {
		t.Errorf("a pass has read %.0f rows of weir.payers", rows)
	}
}

// Between its minutes, a large view is only read after a write to its tables. Each hour, its copy is only compared after
// a write to that.
func TestUnwrittenTablesRest(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	w, scans := crowd(t)
	write := func(sql string) { w.exec(sql + `; SELECT pg_stat_force_next_flush()`) }
	hour := func() {
		w.exec(`UPDATE weir.audits SET result = result::jsonb - 'whole' WHERE kind = 'customers/digests'`)
		w.must(w.mirror.Copy(t.Context()))
		w.learn()
		_, err := report.ReadStrayCustomers(t.Context(), w.mirror.DB.(*connect.Pool), w.mirror.Lanes, w.mirror.Lanes)
		w.must(err)
	}
	w.mirror.Wake = make(chan struct{}, 1)
	wakes := func() bool {
		w.mirror.EndRest()
		w.mirror.Prepare(t.Context())
		select {
		case <-w.mirror.Wake:
			return true
		default:
			return false
		}
	}
	pgtest.Eventually(t, time.Minute, func() error { // the statistics lag, and a day may end
		if got := scans("weir.customers", hour); got > 0.1 || wakes() {
			return fmt.Errorf("%.1f scans of weir.customers, or a wake without a write", got)
		}
		return nil
	})
	write(`UPDATE accounts SET customer = 'b' WHERE customer = 'a'`)
	pgtest.Eventually(t, time.Minute, func() error {
		if !wakes() {
			return errors.New("no wake after a write")
		}
		return nil
	})
	write(`DELETE FROM weir.customers WHERE tenant_key = 'free_1'`)
	pgtest.Eventually(t, time.Minute, func() error {
		hour()
		return w.pool.QueryRow(t.Context(), `SELECT FROM weir.customers WHERE tenant_key = 'free_1'`).Scan()
	})
}

// Until the first copy has ended, usage is counted, and neither sent nor held.
func TestCountingWaitsForNoFirstCopy(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(`INSERT INTO accounts VALUES ('a', 'a', true)`)
	w.use("a", "tokens", -2*time.Hour, 1)
	w.mirror.Wake = make(chan struct{}, 1)
	counter := &count.Counter{DB: w.pool, Prepare: w.mirror.Prepare, Prepared: w.mirror.Prepared}
	w.must(counter.Once(t.Context()))
	waits, err := fetch.Value[bool](t.Context(), w.pool, "read the window",
		`SELECT total = 1 AND held IS NULL AND next_at <= now() FROM weir.windows`)
	if !waits || w.mirror.Prepared() {
		t.Fatalf("the window doesn't wait, or the pass has copied the view (%v)", err)
	}
	w.must(w.mirror.Copy(t.Context()))
	w.subscribe("a", -day, 29*day)
	w.learn()
	w.must(counter.Once(t.Context()))
	if items := counter.Status().Items; items != 1 {
		t.Errorf("got %d items after the copy", items)
	}
}

// A locked view is no success, and in the end a failure. A renamed column isn't blamed on weir's schema.
func TestJobTellsItsCause(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	tx, err := w.db.Pool().Begin(t.Context())
	w.must(err)
	_, err = tx.Exec(t.Context(), `LOCK accounts`)
	w.must(err)
	if err := w.mirror.Run(t.Context()); !errors.Is(err, job.ErrNotDue) {
		t.Errorf("at first: got %v", err)
	}
	w.mirror.FailSince(time.Now().Add(-time.Hour))
	if err := w.mirror.Run(t.Context()); !locks.IsLocked(err) {
		t.Errorf("after an hour: got %v", err)
	}
	w.must(tx.Rollback(t.Context()))

	w.mirror.View = follow.CustomersView
	w.exec(`INSERT INTO weir.customers_query VALUES ('', 'SELECT t.customer FROM public.accounts t');
		ALTER TABLE accounts RENAME customer TO payer`)
	if fix := pgerr.Fix(w.mirror.Run(t.Context())); !strings.Contains(fix, "renamed") {
		t.Errorf("got the fix %q", fix)
	}
}

func TestPayerOfUnknownLaneIsFound(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(`INSERT INTO weir.customers VALUES ('a', 'stripe', 'a'), ('a', 'strype', 'a'), ('b', 'strype', 'b')`)
	got, err := report.ReadStrayCustomers(t.Context(), w.pool, w.mirror.Lanes, w.mirror.Lanes)
	if fmt.Sprint(got) != "[{stripe b strype}]" {
		t.Errorf("got %v, %v", got, err)
	}
}
