package payers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func (w *world) number(sql string) int {
	w.t.Helper()
	n, err := fetch.Value[int](w.t.Context(), w.pool, "count", sql)
	w.must(err)
	return n
}

// Each kind of change arrives in the next round, as if all tenants were derived.
func TestRoundsMissNoChange(t *testing.T) {
	t.Parallel()
	const derived = `
		SELECT hashtext(concat((SELECT string_agg(e::text, '' ORDER BY tenant_key, at) FROM weir.edges e),
		                       (SELECT string_agg(y::text, '' ORDER BY tenant_key, noted_at) FROM weir.payers y)))`
	w := newWorld(t)
	w.subscribe("a", -3*day, 27*day)
	w.subscribe("b", -5*day, 25*day)
	w.subscribe("own", -6*day, 24*day)
	say := func(at time.Duration, sql string) func() { return func() { w.say(at, sql) } }
	do := func(sql string) func() { return func() { w.exec(sql) } }
	for i, change := range []func(){
		func() { // the edges are gone before a round has seen them
			w.say(-2*day, `INSERT INTO accounts VALUES ('t', 'a'), ('u', 'c'), ('free', NULL)`)
			w.learn()
			w.exec(`DELETE FROM weir.edges; UPDATE weir.payers SET subscribed = NULL`)
		},
		func() { w.subscribe("c", -day, 29*day) },
		func() { w.subscribe("c", -day, -time.Hour) },
		say(-5*time.Hour, `UPDATE accounts SET customer = 'a' WHERE tenant_key = 'free'`),
		say(-4*time.Hour, `UPDATE accounts SET customer = 'b' WHERE tenant_key = 't'`),
		do(`UPDATE weir.edges SET at = at + interval '5s', learnt = NULL WHERE tenant_key = 't'`),
		do(`DELETE FROM weir.edges WHERE learnt IS NULL`),
		do(`TRUNCATE weir.edges`),
		func() { w.learner.Meters[0].NeedsCustomer = false },
		say(-3*time.Hour, `INSERT INTO accounts VALUES ('own', NULL)`),
	} {
		change()
		before := w.number(derived)
		w.learn()
		got := w.number(derived)
		w.exec(`DELETE FROM weir.audits WHERE kind = 'derived/stripe'`)
		w.learn()
		if want := w.number(derived); got != want || got == before {
			t.Errorf("change %d: from %d to %d, want %d", i, before, got, want)
		}
	}
}

// A round keeps the portions that it has finished, and later leaves alone what hasn't changed.
func TestPeriodsAreDerivedInPortions(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const tenants = 2500
	w := newWorld(t)
	w.subscribe("a", -3*day, 27*day)
	w.exec(`INSERT INTO weir.customers (tenant_key, customer) SELECT n, 'a' FROM generate_series(1, $1::int) n`, tenants)
	w.exec(`ALTER TABLE weir.edges ADD CONSTRAINT last_part CHECK (hashtext(tenant_key) & 255 < 250);
		CREATE SEQUENCE portions;
		CREATE FUNCTION tick() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM nextval(''public.portions''); RETURN NULL; END';
		CREATE TRIGGER tick AFTER INSERT ON weir.edges EXECUTE FUNCTION tick()`)
	_, err := w.learner.RunIfDue(t.Context())
	w.must(err)
	const learnt = `SELECT count(DISTINCT tenant_key) FROM weir.edges`
	if n := w.number(learnt); n < 2000 || n == tenants {
		t.Errorf("a round that fails in its last portion has left %d tenants their edges", n)
	}
	w.exec(`ALTER TABLE weir.edges DROP CONSTRAINT last_part`)
	w.learn()
	if n := w.number(learnt); n != tenants {
		t.Errorf("%d tenants have edges", n)
	}
	w.learn()
	before := w.number(`SELECT last_value FROM public.portions`)
	w.learn()
	if n := w.number(`SELECT last_value FROM public.portions`) - before; n > 1 { // one part may have its daily turn
		t.Errorf("a round without news has derived %d portions", n)
	}
}

// Levels are repeated in turns, but at once for a tenant whose period has just begun.
func TestLevelsAreRepeatedInTurns(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const tenants = 9000
	w := newWorld(t)
	w.exec(fmt.Sprintf(`
		INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total,
		                          names, first_at, last_at)
		SELECT 'usage', n, 'seats', at, '{}', at + interval '1 hour', 'max', 1, 7, 7, '{}', at, at
		  FROM generate_series(1, %d) n, date_trunc('month', now() - interval '70 days', 'UTC') at;
		INSERT INTO weir.edges (tenant_key, at, learnt)
		SELECT '999', date_trunc('minute', now()) + n * interval '30 days', '{"seats": "a"}' FROM generate_series(0, 1) n;
		INSERT INTO weir.audits VALUES ('repeat/seats', now(), clock_timestamp())`, tenants))
	const repeated = `SELECT count(DISTINCT tenant_key) FROM weir.windows WHERE source = '_repeat' AND total = 7`
	w.must(count.RepeatLevels(t.Context(), w.pool, "seats"))
	if n := w.number(repeated); n < 5000 || n == tenants || w.number(repeated+` AND tenant_key = '999'`) != 1 {
		t.Errorf("the first run has repeated %d levels; want a portion, and the last tenant's", n)
	}
	w.must(count.RepeatLevels(t.Context(), w.pool, "seats"))
	if n := w.number(repeated); n != tenants {
		t.Errorf("two runs have repeated %d levels", n)
	}
}
