package invoice_test

import (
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
