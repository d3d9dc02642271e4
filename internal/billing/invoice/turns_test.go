package invoice_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// Customers whose lines are equal take turns in a week's sweeps. The others are in each.
func TestEqualLinesTakeTurns(t *testing.T) {
	pgtest.Long(t)
	const customers = 140
	r := newRigAt(t, sandbox.Readings{}, day+6*hour)
	r.crowd(customers, "tokens")
	r.sandbox.SetTime(time.Now())
	k := r.keeper("sk_test_weir", 0)
	r.round(k)
	r.db.Exec(t, `UPDATE weir.invoice_lines SET result = result || '{"why": "stale"}';
		UPDATE weir.invoice_lines SET status = 'not_compared' WHERE customer < 'cus_x00005'`)
	stale := func(status string) int {
		return ok(fetch.Value[int](t.Context(), r.db.Pool(), "count",
			`SELECT count(*) FROM weir.invoice_lines WHERE result ? 'why' AND status = $1`, status))
	}
	r.round(k)
	if stale("not_compared") > 0 || stale("equal") < customers*2/3 {
		t.Errorf("a sweep has left out %d equal lines, and %d others", stale("equal"), stale("not_compared"))
	}
	for range 6 {
		r.round(k)
	}
	if n := stale("equal"); n > 0 {
		t.Errorf("seven sweeps have left out %d lines", n)
	}
}

func TestSweepReadsNoFreeTenants(t *testing.T) {
	const free = 2000
	r := newKept(t)
	r.db.Exec(t, `INSERT INTO weir.payers SELECT n, 'stripe', now(), '-infinity', true FROM generate_series(1, $1::int) n`, free)
	r.db.Exec(t, `ANALYZE weir.payers`)
	config := ok(pgxpool.ParseConfig(r.db.URL()))
	config.MaxConns = 1
	config.ConnConfig.RuntimeParams = machine.SessionParameters()
	one := ok(pgxpool.NewWithConfig(t.Context(), config))
	defer one.Close()
	k := r.keeper("sk_test_weir", 0)
	k.DB = one
	r.round(k)
	ok(one.Exec(t.Context(), `SELECT pg_stat_force_next_flush()`))
	rows := ok(fetch.Value[int](t.Context(), one, "count",
		`SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'payers'`))
	if rows == 0 || rows > free/10 {
		t.Errorf("a sweep has read %d rows of weir.payers", rows)
	}
}

// Under a standing policy, a sweep reads few items of steady customers, and still finds dropped usage at once.
func TestSteadyCustomersTakeTurns(t *testing.T) {
	pgtest.Long(t)
	const customers = 140
	r := newRigAt(t, sandbox.Readings{}, day+6*hour)
	r.crowd(customers, "tokens")
	sub := r.subscribe("tokens", plain, "billing_mode[type]=classic")
	r.send("100", day+2*hour, day+2*hour)
	for i := range customers {
		r.customer = fmt.Sprintf("cus_x%05d", i)
		r.send("1", day+2*hour, day+2*hour)
	}
	var fetched atomic.Int64
	k := r.withPolicy()
	k.Records = countedRecords{Records: k.Records, fetched: &fetched}
	r.round(k)
	r.round(k)
	fetched.Store(0)
	if r.round(k); fetched.Load() > customers*2/3 {
		t.Errorf("a sweep has fetched %d items", fetched.Load())
	}
	r.post(time.Since(r.zero), "/v1/subscriptions/"+sub.ID,
		"proration_behavior=none&items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	r.round(k)
	if got := r.text(`SELECT coalesce(sum(lacks), 0)::text FROM weir.invoice_lines WHERE invoice = ''`); got != "100" {
		t.Errorf("%s is without a line, want 100", got)
	}
}

// With a relay's planner settings, a round that is no sweep reads no settled line.
func TestRoundReadsNoSettledLines(t *testing.T) {
	const lines = 3000
	r := newKept(t)
	r.db.Exec(t, strings.Replace(linesSQL, "'other'", "'stripe'", 1), lines)
	r.db.Exec(t, `UPDATE weir.invoice_lines SET lacks = 0 WHERE unsettled; ANALYZE weir.invoice_lines`)
	k := r.keeper("sk_test_weir", 0)
	k.Interval = hour
	config := ok(pgxpool.ParseConfig(r.db.URL()))
	config.MaxConns = 1
	config.ConnConfig.RuntimeParams = machine.SessionParameters()
	one := ok(pgxpool.NewWithConfig(t.Context(), config))
	defer one.Close()
	k.DB = one
	r.db.Exec(t, `SELECT pg_stat_force_next_flush()`)
	read := func() int {
		r.due()
		r.round(k)
		ok(one.Exec(t.Context(), `SELECT pg_stat_force_next_flush()`))
		return ok(fetch.Value[int](t.Context(), one, "count",
			`SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'invoice_lines'`))
	}
	before := read()
	if rows := read() - before; rows > lines/10 {
		t.Errorf("a round has read %d of %d lines", rows, lines)
	}
}

// The items of two busy customers aren't read for confirmation at once.
func TestBusyCustomersAreConfirmedApart(t *testing.T) {
	pgtest.Long(t)
	r := newRigAt(t, sandbox.Readings{}, day+6*hour)
	r.crowd(2, "tokens")
	dense := strings.NewReplacer("'5 minutes'", "'10 seconds'", "'2'", "'0'", "SELECT 't'", "SELECT $1").Replace(busySQL)
	tx := ok(r.db.Pool().Begin(t.Context()))
	ok(tx.Exec(t.Context(), `SET LOCAL session_replication_role = replica`))
	for _, customer := range []string{"cus_x00000", "cus_x00001"} {
		ok(tx.Exec(t.Context(), dense, customer, r.zero.Add(hour), r.zero.Add(15*hour)))
	}
	ok(0, tx.Commit(t.Context()))
	k := confirming(r.keeper("sk_test_weir", 0))
	var portions int
	k.DB = watchedDB{DB: k.DB, before: func(sql string) { portions += strings.Count(sql, "SET prove_at = p.next") }}
	r.round(k)
	confirmed := r.text(`SELECT count(confirmed_at)::text FROM weir.deliveries`)
	if portions != 2 || confirmed != "10080" {
		t.Errorf("%s items were confirmed in %d portions", confirmed, portions)
	}
}
