package count

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const allInShadow = everyAggregate + `; INSERT INTO weir.cutovers (meter, tenant_key, at) SELECT meter, '', '-infinity' FROM weir.meters`

var (
	toStripe    = &cutover.Route{Lane: "stripe", MappingVersion: "1", Payload: map[string]string{}}
	toMetronome = &cutover.Route{Lane: "metronome", MappingVersion: "1", Payload: map[string]string{"meter": "moved"}}
)

// cutOver adds a cutover to a meter's schedule.
func cutOver(t *testing.T, db *pgtest.DB, meter, at string, c cutover.Cutover, tenants ...string) (e cutover.Effect) {
	t.Helper()
	commit(t, db, func(tx pgx.Tx) (err error) {
		if c.At, err = time.Parse(time.RFC3339, at); err != nil {
			return err
		}
		c.DecidedAt = c.At
		all, err := cutover.ReadSchedules(t.Context(), tx)
		for _, s := range all {
			if s.Meter == meter {
				e, err = s.With(c, tenants).Set(t.Context(), tx, s)
			}
		}
		return err
	})
	return e
}

// Each hour is billed by whoever has it, whenever its rows come. A period of a maximum or of keys is never divided.
func TestCutovers(t *testing.T) {
	pgtest.Long(t)
	const at = "2026-03-10T12:00:00Z"
	scenes := map[string]func(t *testing.T, db *pgtest.DB){
		"counted windows, late rows and the way back": func(t *testing.T, db *pgtest.DB) {
			play(t, db, "t sum 1 2026-03-10T11:59:59.9Z", "t sum 2 2026-03-10T12:00:00Z", "=")
			if e := cutOver(t, db, "sum", at, cutover.Cutover{Route: toStripe}); !e.Past || e.Windows != 1 || e.Amount != "2" || e.SentUntil != nil {
				t.Errorf("got %+v", e)
			}
			if e := cutOver(t, db, "sum", at, cutover.Cutover{Route: toStripe}); e.Changed {
				t.Errorf("a repeat has the effect %+v", e)
			}
			cutOver(t, db, "sum", "2026-03-10T14:00:00Z", cutover.Cutover{})
			play(t, db, "= t sum 03 2", "t sum 4 2026-03-10T11:00:00Z", "t sum 8 2026-03-10T13:59:59Z", "t sum 16 2026-03-10T14:00:00Z",
				"t sum -1 2026-03-10T12:00:00Z", "= t sum 03 9")
			if late, err := cutover.ReadOverdue(t.Context(), db.Pool(), time.Hour, 10); err != nil || len(late) != 1 || late[0].Amount != "4" {
				t.Errorf("got the late usage %+v, %v", late, err)
			}
			if e := cutOver(t, db, "sum", "2026-03-10T13:00:00Z", cutover.Cutover{}); e.SentUntil == nil || e.SentUntil.UTC().Hour() != 14 {
				t.Errorf("taking back a sent hour has the effect %+v", e)
			}
		},
		"a tenant of its own": func(t *testing.T, db *pgtest.DB) {
			cutOver(t, db, "count", at, cutover.Cutover{Route: toStripe}, "other")
			cutOver(t, db, "sum", at, cutover.Cutover{Route: toStripe}, "t")
			play(t, db, "t count 1 2026-03-11T00:00:00Z", "t sum 2 2026-03-11T00:00:00Z", "= t sum 03 2")
		},
		"periods": func(t *testing.T, db *pgtest.DB) {
			db.Exec(t, `INSERT INTO weir.edges VALUES ('t', '2026-02-15T09:30:07Z'), ('t', '2026-03-15T09:30:07Z')`)
			cutOver(t, db, "max", at, cutover.Cutover{Route: toStripe})
			cutOver(t, db, "max", "2026-04-20T00:00:00Z", cutover.Cutover{})
			play(t, db, "t max 5 2026-03-01T00:00:00Z", "t max 9 2026-03-15T09:30:06Z", "=", "t max 3 2026-03-15T09:30:08Z", "= t max 03 3",
				"t max 7 2026-05-01T00:00:00Z", "t max 8 2026-05-20T00:00:00Z", "= t max 03 3, t max 05 7",
				`DO $$ BEGIN ASSERT NOT weir.bills('t', 'max', '2026-03-14Z') AND weir.bills('t', 'max', '2026-05-14Z') AND NOT weir.bills('t', 'unknown', now()); END $$`)
		},
		"a period that is learnt late": func(t *testing.T, db *pgtest.DB) {
			cutOver(t, db, "max", at, cutover.Cutover{Route: toStripe})
			play(t, db, "t max 50 2026-03-20T00:00:00Z", "=", `INSERT INTO weir.edges VALUES ('t', '2026-03-19T00:00:00Z')`, "t max 60 2026-03-21T00:00:00Z", "=")
		},
		"a level includes the series from before": func(t *testing.T, db *pgtest.DB) {
			cutOver(t, db, "last", at, cutover.Cutover{Route: toStripe})
			play(t, db, `t last 500 2026-03-09T00:00:00Z {"r":"eu"}`, "=", `t last 3 2026-03-11T00:00:00Z {"r":"us"}`, "= t last 03 503")
		},
		"shadow usage needs no customer": func(t *testing.T, db *pgtest.DB) {
			play(t, db, `UPDATE weir.meters SET needs_customer = true`, "t sum 1 2026-03-09T00:00:00Z", "=")
		},
		"a copy, then another lane": func(t *testing.T, db *pgtest.DB) {
			db.Exec(t, `DELETE FROM weir.cutovers; INSERT INTO weir.customers VALUES ('t', 'metronome', 'M')`)
			cutOver(t, db, "sum", at, cutover.Cutover{Route: toStripe, Copy: toMetronome})
			cutOver(t, db, "sum", "2026-04-01T00:00:00Z", cutover.Cutover{Route: toMetronome})
			play(t, db, "t sum 1 2026-03-09T00:00:00Z", "t sum 2 2026-03-11T00:00:00Z", "t sum 4 2026-04-01T00:00:00Z",
				"= M moved 03 2, M moved 04 4, t sum 03 3",
				`UPDATE weir.meters SET exporter = 'metronome', payload = '{"meter": "moved"}'`,
				"t sum 8 2026-03-08T00:00:00Z", "t sum 16 2026-04-01T00:00:00Z", "= M moved 03 2, M moved 04 20, t sum 03 11")
		},
	}
	for name, scene := range scenes {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, allInShadow)
			scene(t, db)
			db.Exec(t, `DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM weir.windows WHERE held IS NOT NULL); END $$`)
			audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
			for _, a := range audits {
				if a.Drift() || a.Meter != "last" && a.ItemsValue != a.Emitted {
					t.Errorf("audit: %+v", a)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// The setting shadow decides only for a new meter. Afterwards, a mistake in it changes no bill, and is reported.
func TestShadowSetting(t *testing.T) {
	db := pgtest.Migrated(t)
	configure := func(shadow map[string]bool, want ...string) {
		t.Helper()
		meters := map[string]Meter{}
		for name, on := range shadow {
			m := DefaultMeter()
			m.Shadow = on
			meters[name] = m
		}
		plan := Describe(meters, map[string]Address{"stripe": {Mode: "test", MappingVersion: "1"}})
		if _, err := Configure(t.Context(), relaytest.Pool(t, db), plan, nil); err != nil {
			t.Fatal(err)
		}
		found, err := Differences(t.Context(), relaytest.Pool(t, db), []Plan{{"r", plan}})
		if err != nil || len(found) != len(want) {
			t.Fatalf("got %+v, %v", found, err)
		}
		for i, d := range found {
			if !d.Shadow() || !strings.Contains(d.Mend(), want[i]) {
				t.Errorf("want %q, got %v: %s", want[i], d, d.Mend())
			}
		}
	}
	configure(map[string]bool{"a": true, "b": false})
	configure(map[string]bool{"a": false, "b": true}, "put shadow: true back", "weir usage cutover --back")
	play(t, db, "t a 1 2026-03-09T00:00:00Z", "t b 2 2026-03-09T00:00:00Z", "= t b 03 2")

	cutOver(t, db, "a", "2026-03-10T00:00:00Z", cutover.Cutover{Route: toStripe})
	configure(map[string]bool{"a": false})
	configure(map[string]bool{"a": true})
}

// A level from before the cutover is billed for the time after it, also if the tenant moves in between.
func TestCutoverOfTimeWeightedLevels(t *testing.T) {
	pgtest.Long(t)
	s := newScales(t, "eu", "us")
	for _, db := range s.dbs {
		_, err := db.Exec(t.Context(), `
INSERT INTO weir.cutovers (meter, tenant_key, at, route, decided_at)
VALUES ('gb', '', '-infinity', NULL, now()), ('gb', '', $1, $2, now())`, moment("12:00"), toStripe)
		s.must(err)
	}
	s.play("level 10:30 4", "10:31 =", "11:10 =", "12:00:01 =", "12:10 =", "13:00:01", "13:10", "total 4")
	s.move("eu", "us")
	s.db = s.dbs["us"]
	s.play("13:20", "14:00:01", "14:10", "total 8")
	for label, db := range s.dbs {
		if late := text(t, db, `SELECT count(late_at)::text FROM weir.windows`); late != "0" {
			t.Errorf("%s has %s late windows", label, late)
		}
	}
	s.play("level 11:30 6", "14:20", "14:30", "total 12")
}

// Another job acts on weir.bills(), so no change of edges may alter what that says about the past.
func TestEdgesLeaveThePastItsBiller(t *testing.T) {
	pgtest.Long(t)
	const answers = `SELECT string_agg(weir.bills('t', 'peak', at)::int::text, '' ORDER BY at)
	                   FROM generate_series('2026-03-01Z'::timestamptz, $1::timestamptz, '6 hours') at`
	const edge = `INSERT INTO weir.edges (tenant_key, at) VALUES ('t', $1)`
	peak := DefaultMeter()
	peak.Aggregate = "max"
	for name, routes := range map[string][2]*cutover.Route{"to weir": {nil, toStripe}, "back": {toStripe, nil}} {
		t.Run(name, func(t *testing.T) {
			s := newScales(t, "eu", "us")
			for _, db := range s.dbs {
				_, err := db.Exec(t.Context(), `
CREATE SCHEMA wall;
CREATE FUNCTION wall.clock_timestamp() RETURNS timestamptz LANGUAGE sql AS 'SELECT clock.now()';
ALTER FUNCTION weir.handovers_now SET search_path = wall, pg_catalog`)
				s.must(err)
				_, err = Configure(t.Context(), db, Describe(map[string]Meter{"peak": peak}, map[string]Address{"stripe": {Mode: "test", MappingVersion: "1"}}), nil)
				s.must(err)
				_, err = db.Exec(t.Context(), `INSERT INTO weir.cutovers (meter, tenant_key, at, route) VALUES ('peak', '', '-infinity', $1), ('peak', '', '2026-03-05Z', $2)`, routes[0], routes[1])
				s.must(err)
			}
			var now string
			past := func() (all string) {
				s.must(s.db.QueryRow(t.Context(), answers, now).Scan(&all))
				return all
			}
			keeps := func(at string, change func()) {
				t.Helper()
				now = at
				for _, db := range s.dbs {
					_, err := db.Exec(t.Context(), `UPDATE clock.time SET at = $1`, now)
					s.must(err)
				}
				before := past()
				if change(); past() != before {
					t.Fatalf("at %s the answers were\n%s, and are\n%s", now, before, past())
				}
			}
			changesAt := func(at string) {
				t.Helper()
				var changes bool
				s.must(s.db.QueryRow(t.Context(), `SELECT weir.bills('t', 'peak', $1) <> weir.bills('t', 'peak', $1::timestamptz - interval '1 second')`, at).Scan(&changes))
				if !changes {
					t.Fatalf("the biller doesn't change at %s", at)
				}
			}
			parted := func(want int) {
				t.Helper()
				if found, err := cutover.ReadParted(t.Context(), s.db, time.Hour, 10); err != nil || len(found) != want {
					t.Fatalf("got the parted periods %+v, %v", found, err)
				}
			}
			keeps("2026-03-12Z", func() { s.exec(edge, "2026-03-11Z") }) // a new subscription
			changesAt("2026-04-11Z")
			keeps("2026-03-22Z", func() { s.exec(edge, "2026-03-21Z") }) // an anchor reset
			keeps("2026-03-23Z", func() { s.exec(edge, "2026-03-25Z") }) // one that is announced
			changesAt("2026-03-25Z")
			keeps("2026-03-26Z", func() { s.move("eu", "us"); s.db = s.dbs["us"] })
			s.exec(`INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, first_at, last_at)
			        SELECT 'usage', 't', 'peak', at, '{}', 'infinity', 'max', 1, 1, 1, at, at FROM unnest('{2026-03-24Z,2026-03-25Z}'::timestamptz[]) at`)
			parted(0)
			keeps("2026-03-27Z", func() {
				s.exec(`UPDATE weir.edges SET at = '2026-03-26Z' WHERE at = '2026-03-25Z'`)
				s.exec(`DELETE FROM weir.edges WHERE at = '2026-03-26Z'`)
			})
			parted(1)
			keeps("2026-03-28Z", func() { s.exec(`TRUNCATE weir.edges`); s.exec(edge, "2026-03-25Z") })
			parted(0)
		})
	}
}
