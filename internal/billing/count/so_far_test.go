package count

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const soFarSQL = `
SELECT string_agg(meter || ' ' || u.total, ', ' ORDER BY meter)
  FROM (SELECT DISTINCT meter FROM weir.meters) m, weir.usage_so_far('t', m.meter, $1::text::timestamptz) u`

// fromRowsSQL is what soFarSQL should return between two times, by the rows alone.
const fromRowsSQL = `
WITH r AS (SELECT *, ctid AS place, dimensions ->> 'r' AS series FROM weir.usage WHERE tenant_key = 't' AND at < $2::text::timestamptz),
     p AS (SELECT * FROM r WHERE at >= $1::text::timestamptz)
SELECT format('count %s, last %s, max %s, sum %s, unique %s',
       (SELECT coalesce(sum(CASE WHEN value < 0 THEN -1 ELSE 1 END), 0) FROM p WHERE meter = 'count'),
       (SELECT coalesce(sum(value), 0) FROM (SELECT DISTINCT ON (series) value FROM r WHERE meter = 'last' ORDER BY series, at DESC, xact DESC, place DESC) s),
       (SELECT coalesce(sum(max), 0) FROM (SELECT max(value) FROM p WHERE meter = 'max' GROUP BY series) s),
       (SELECT coalesce(sum(value), 0) FROM p WHERE meter = 'sum'),
       (SELECT count(*) FROM (SELECT DISTINCT series, key FROM p WHERE meter = 'unique' AND key <> '') s))`

// The usage so far is that of the rows, whether they are uncounted, strays, or in windows on both sides of a new price.
func TestUsageSoFarIsThatOfTheRows(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.edges (tenant_key, at, kind) VALUES ('t', '2026-03-10T12:20:07Z', 'period'), ('t', '2026-03-10T13:30:00Z', 'price'), ('t', '2026-03-10T15:00:00Z', 'period')`)
	c, r := cutter(t, db.URL()), rand.New(rand.NewPCG(1, 2))
	for round := range 6 {
		var rows []string
		for range 60 {
			rows = append(rows, fmt.Sprintf(`('%s', '%s', %d, '2026-03-10T%02d:%02d:00Z', '{"r": %s, "other": %d}', '%s')`, pick(r, "t", "t", "u"), pick(r, "sum", "count", "last", "max", "unique"),
				r.IntN(20*round+20)-3, 11+r.IntN(5), r.IntN(60), pick(r, `"eu"`, `1`, `null`), r.IntN(2), pick(r, "", "a", "b", "c", "d", "e", "f", "g")))
		}
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES `+strings.Join(rows, ", "))
		if round == 0 {
			cutAll(t, c)
			db.Exec(t, everyAggregate)
		}
		for _, when := range []string{"before", "after"} {
			for _, p := range [][2]string{{"2026-03-01Z", "2026-03-10T12:20:07Z"}, {"2026-03-10T12:20:07Z", "2026-03-10T15:00:00Z"}, {"2026-03-10T15:00:00Z", "2026-04-10Z"}} {
				if got, want := text(t, db.Pool(), soFarSQL, p[0]), text(t, db.Pool(), fromRowsSQL, p[0], p[1]); got != want {
					t.Fatalf("%s pass %d, from %s: want %s, got %s", when, round, p[0], want, got)
				}
			}
			cutAll(t, c)
		}
	}
	for _, wrong := range []string{`'t', 'tokens'`, `NULL, 'sum'`, `'t', NULL`, `'t', 'sum', NULL`} {
		if _, err := db.Pool().Exec(t.Context(), `SELECT weir.usage_so_far(`+wrong+`)`); err == nil || !strings.Contains(err.Error(), "weir.usage_so_far: ") {
			t.Errorf("%s: got %v", wrong, err)
		}
	}
}

// Each row counts once: that of a transaction which a pass has seen running, the caller's own, and an attached table's.
func TestUsageSoFarHasEachTransactionOnce(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate+`;`+around+`;
		CREATE TABLE public.calls (tenant text, n text, weir_xact xid8 DEFAULT pg_current_xact_id());
		CREATE VIEW weir.source_calls AS
		SELECT tenant AS tenant_key, 'sum' AS meter, n::numeric AS value, now() AS at, NULL::jsonb AS dimensions, NULL::text AS key, weir_xact AS xact FROM public.calls;
		INSERT INTO public.calls VALUES ('t', '9000')`)
	db.Exec(t, `SELECT weir.attach_usage('calls')`)
	own, attached := cutter(t, db.URL()), cutter(t, db.URL())
	attached.Source = "calls"
	check := func(db store.Queryer, want string) {
		t.Helper()
		for range 2 {
			var got string
			if err := db.QueryRow(t.Context(), `SELECT total::text FROM weir.usage_so_far('t', 'sum')`).Scan(&got); err != nil || got != want {
				t.Fatalf("want %s, got %s, %v", want, got, err)
			}
			cutAll(t, attached)
			cutAll(t, own)
		}
	}
	slow, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // it has committed
	if _, err := slow.Exec(t.Context(), `SAVEPOINT s; `+used("sum", 1, 1)+`; INSERT INTO public.calls VALUES ('t', '2')`); err != nil {
		t.Fatal(err)
	}
	check(slow, "3")
	db.Exec(t, used("sum", 10, 1)+`; INSERT INTO public.calls VALUES ('t', '20'), ('t', NULL), ('t', 'NaN')`)
	check(db.Pool(), "30")
	check(slow, "33")
	if err := slow.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	check(db.Pool(), "33")
	db.Exec(t, `INSERT INTO public.calls VALUES ('t', 'many'), ('t', '5000')`) // waits until it is corrected
	db.Exec(t, `INSERT INTO public.calls VALUES ('t', '100')`)
	check(db.Pool(), "133")
}

// A pass that commits while the function runs changes nothing of its result.
func TestUsageSoFarHasOneSnapshot(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate+`;`+around+`;
		CREATE FUNCTION public.pause() RETURNS boolean LANGUAGE plpgsql STABLE AS
		$$BEGIN IF current_query() LIKE '%usage_so_far%' THEN PERFORM pg_advisory_xact_lock(1); END IF; RETURN true; END$$;
		CREATE VIEW weir.source_pause AS SELECT * FROM weir.usage WHERE public.pause() AND value < 0;
		SELECT weir.attach_usage('pause')`)
	db.Exec(t, used("sum", 7, 1))
	release := hold(t, db, `SELECT pg_advisory_xact_lock(1)`)
	result := make(chan string, 1)
	go func() {
		var total string
		err := db.Pool().QueryRow(t.Context(), `SELECT total::text FROM weir.usage_so_far('t', 'sum')`).Scan(&total)
		result <- fmt.Sprint(total, " ", err)
	}()
	pgtest.Eventually(t, time.Minute, func() bool {
		return text(t, db.Pool(), `SELECT count(*)::text FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'`) == "1"
	})
	db.Exec(t, used("sum", 100, 1))
	if done := cutAll(t, cutter(t, db.URL())); done.Rows != 2 {
		t.Errorf("the pass has counted %d rows", done.Rows)
	}
	release()
	if got := <-result; got != "7 <nil>" {
		t.Errorf("want 7, got %s", got)
	}
}

// A time-weighted meter has level × time, wherever its changes are: uncounted, late, or accrued.
func TestUsageSoFarOfLevels(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, dimensions, unit) VALUES ('gb', 'time_weighted', 'test', '{r}', '1 minute');
		INSERT INTO weir.edges (tenant_key, at) SELECT 't', date_trunc('minute', now()) + h * interval '1 hour' FROM unnest('{-9,-4,100}'::int[]) h`)
	const compareSQL = `
SELECT coalesce(string_agg(format('from %s: want %s, got %s', u.begins, r.total, u.total), '; ') FILTER (WHERE abs(u.total - r.total) > 1e-8), '')
  FROM unnest('{0,6}'::int[]) h, weir.usage_so_far('t', 'gb', now() - h * interval '1 hour') u, LATERAL (
       SELECT coalesce(sum(level * greatest(extract(epoch FROM least(until, u.ends, now()) - greatest(at, u.begins)), 0)), 0) / 60.0000000000000 AS total
         FROM (SELECT at, min(value) AS level, lead(at) OVER (PARTITION BY dimensions, key ORDER BY at) AS until
                 FROM (SELECT DISTINCT ON (dimensions, key, at, xact) * FROM weir.usage ORDER BY dimensions, key, at, xact, ctid DESC) last
                GROUP BY dimensions, key, at) l) r`
	c, r := cutter(t, db.URL()), rand.New(rand.NewPCG(1, 2))
	c.Answers = keysAdd
	for round := range 5 {
		var rows []string
		for range 12 {
			rows = append(rows, fmt.Sprintf(`('t', 'gb', %d, date_trunc('hour', now()) - %d * interval '20 minutes', '{"r": "%s"}', '%s')`,
				r.IntN(9), r.IntN(36-6*round)-3, pick(r, "eu", "us"), pick(r, "", "a")))
		}
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES `+strings.Join(rows, ", "))
		for _, when := range []string{"before", "after"} {
			if wrong := text(t, db.Pool(), compareSQL); wrong != "" {
				t.Fatalf("%s pass %d: %s", when, round, wrong)
			}
			cutAll(t, c)
		}
	}
}
