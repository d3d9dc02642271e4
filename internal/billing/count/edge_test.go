package count

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The one definition of a billing period.
func TestPeriod(t *testing.T) {
	db := pgtest.Migrated(t)
	for _, tt := range []struct{ why, edges, at, want string }{
		{"no edge", ``, "2026-03-31 23:59", "2026-03-01 00:00 2026-04-01 00:00"},
		{"long before the first", `2026-05-15`, "2026-03-20", "2026-03-01 00:00 2026-04-01 00:00"},
		{"just before the first", `2026-05-15`, "2026-05-14", "2026-05-01 00:00 2026-05-15 00:00"},
		{"between two", `2026-01-15,2026-05-20`, "2026-03-20", "2026-01-15 00:00 2026-05-20 00:00"},
		{"at the last", `2026-01-15 09:30`, "2026-01-15 09:30", "2026-01-15 09:30 2026-02-15 09:30"},
		{"after the last", `2026-01-15 09:30`, "2026-04-15 09:29", "2026-03-15 09:30 2026-04-15 09:30"},
		{"after a reset", `2026-01-15,2026-01-22`, "2026-02-22", "2026-02-22 00:00 2026-03-22 00:00"},
		{"the 31st", `2026-01-31`, "2026-03-30", "2026-02-28 00:00 2026-03-31 00:00"},
		{"the 31st, after February", `2026-01-31,2026-02-28`, "2026-03-30", "2026-02-28 00:00 2026-03-31 00:00"},
		{"years", `2024-06-01,2025-06-01`, "2026-08-01", "2026-06-01 00:00 2027-06-01 00:00"},
	} {
		db.Exec(t, `DELETE FROM weir.edges; INSERT INTO weir.edges VALUES ('t', '2026-03-10Z', 'price', NULL), ('t', '2026-03-11Z', 'period', '{other}')`)
		db.Exec(t, `INSERT INTO weir.edges SELECT 't', unnest(string_to_array($1, ','))::timestamp AT TIME ZONE 'UTC'`, tt.edges)
		for _, zone := range []string{"UTC", "America/Los_Angeles"} {
			if got := text(t, db.Pool(), `
SELECT to_char(begins AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI ') || to_char(ends AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI')
  FROM set_config('TimeZone', $2, true) zone, weir.period('t', 'm', $1::text::timestamp AT TIME ZONE 'UTC' + (length(zone) * interval '0'))`, tt.at, zone); got != tt.want {
				t.Errorf("%s, in %s: want %s, got %s", tt.why, zone, tt.want, got)
			}
		}
	}
}

// Usage is sent before its period or price ends, whatever every and grace say, and whenever the edge was inserted.
func TestUsageIsDueBeforeItsEdge(t *testing.T) {
	pgtest.Long(t)
	const use = `INSERT INTO weir.usage (tenant_key, meter, value, key, at) SELECT 't', meter, 5, 'ada', now() - interval '10 minutes' FROM weir.meters`
	for _, kind := range []string{"period", "price"} {
		for _, seconds := range []int{-60, 30, 3600} {
			edge := fmt.Sprintf(`INSERT INTO weir.edges VALUES ('t', date_trunc('second', now()) + interval '%d s', '%s')`, seconds, kind)
			for order, steps := range map[string][]string{"edge first": {edge, use}, "usage first": {use, edge}} {
				db := pgtest.Migrated(t)
				db.Exec(t, everyAggregate+`; UPDATE weir.meters SET grace = '100 hours'; INSERT INTO weir.edges VALUES ('t', date_trunc('hour', now()) - interval '9 days')`)
				c := cutter(t, db.URL())
				for _, step := range steps {
					db.Exec(t, step)
					cutAll(t, c)
				}
				const sentOrDue = `SELECT count(*)::text FROM weir.windows WHERE revision = 1 OR next_at < (SELECT max(at) FROM weir.edges) AND held IS NULL`
				if got := text(t, db.Pool(), sentOrDue); got != "5" {
					t.Errorf("%s, %s in %d s: %s of 5 windows are sent in time", order, kind, seconds, got)
				}
			}
		}
	}
}

// Each side of an edge is billed its own usage, whether the provider cuts at the second or at the minute, and whichever
// side gets the bound.
func TestItemsAvoidTheMinuteOfAnEdge(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate+`; INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:00:30Z'), ('u', '2026-03-10T12:00:30Z'); UPDATE weir.edges SET kind = 'price' WHERE tenant_key = 'u'`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, key, at)
		SELECT tenant, meter, value, value, at FROM weir.meters, unnest('{t,u}'::text[]) tenant,
		       (VALUES (2, timestamptz '2026-03-10T12:00:29Z'), (7, '2026-03-10T12:00:30.5Z')) v (value, at)`)
	emitted(t, db, cutter(t, db.URL()), "")
	const want = "t count 1|1, t last 2|7, t max 2|7, t sum 2|7, t unique 1|1, u count 1|1, u last 2|5, u max 2|5, u sum 2|7, u unique 1|1"
	for _, before := range []string{"< '2026-03-10T12:00:00Z'", "<= '2026-03-10T12:00:00Z'", "< '2026-03-10T12:00:30Z'", "<= '2026-03-10T12:00:30Z'"} {
		if got := text(t, db.Pool(), `
SELECT string_agg(line, ', ' ORDER BY line)
  FROM (SELECT format('%s %s %s|%s', tenant_key, meter, sum(value) FILTER (WHERE early), sum(value) FILTER (WHERE NOT early)) AS line
          FROM (SELECT tenant_key, payload ->> 'meter' AS meter, (payload ->> 'value')::numeric AS value, (payload ->> 'timestamp')::timestamptz `+before+` AS early FROM weir.outbox) i
         GROUP BY tenant_key, meter) lines`); got != want {
			t.Errorf("with the first line %s: want\n%s\ngot\n%s", before, want, got)
		}
	}
}

// Retention removes no part of a period that may still be billed.
func TestRetentionKeepsWholePeriods(t *testing.T) {
	db := pgtest.Migrated(t)
	play(t, db, everyAggregate, `INSERT INTO weir.edges VALUES ('t', '2026-01-01Z'), ('t', '2199-01-01Z')`,
		`INSERT INTO weir.meters (meter, valid_from, aggregate, mode, width) SELECT meter, '2026-02-01Z', aggregate, mode, '5 minutes' FROM weir.meters`,
		"t max 10 2026-01-10T12:00:00Z\nt unique 1 2026-01-10T12:00:00Z {} ada", "= t max 01 10, t unique 01 1",
		settle, `SELECT weir.trim_windows('0')`,
		"t max 12 2026-03-10T12:00:00Z\nt unique 1 2026-03-10T12:00:00Z {} ada", "= t max 03 2")
}

// weir.usage_hourly has a row for each side of an edge, also of one that only follows from earlier ones.
func TestHourlyTotalsEndAtEdges(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate+`; INSERT INTO weir.edges VALUES ('t', '2026-03-10T12:20Z')`)
	emitted(t, db, cutter(t, db.URL()), "t sum 1 2026-03-10T12:10:00Z\nt sum 2 2026-03-10T12:30:00Z\nt sum 4 2026-04-10T12:10:00Z\nt sum 8 2026-04-10T12:30:00Z")
	const want = "03 12:00 1, 03 12:20 2, 04 12:00 4, 04 12:20 8"
	if got := text(t, db.Pool(), `SELECT string_agg(to_char(from_at AT TIME ZONE 'UTC', 'MM HH24:MI ') || total, ', ' ORDER BY from_at) FROM weir.usage_hourly`); got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}
