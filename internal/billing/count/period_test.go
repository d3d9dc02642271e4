package count

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Nothing is billed twice: however a period comes to have several windows, it bills its maximum and its keys once.
func TestPeriodsAreBilledOnce(t *testing.T) {
	pgtest.Long(t)
	const (
		edge    = `INSERT INTO weir.edges VALUES ('t', '2026-03-15Z')`
		long    = `INSERT INTO weir.edges VALUES ('t', '2026-03-15Z'), ('t', '2026-06-15Z')`
		price   = `INSERT INTO weir.edges VALUES ('t', '2026-03-15Z', 'price')`
		noEdge  = `DELETE FROM weir.edges`
		changed = `INSERT INTO weir.meters (meter, valid_from, aggregate, mode, width, dimensions) SELECT meter, '2026-03-15Z', aggregate, mode, '5 minutes', '{zone}' FROM weir.meters`
	)
	// A step is SQL, "use DAY VALUE KEY", or "bills MAX UNIQUE [HELD]": the sums of all items after everything has emitted.
	for name, steps := range map[string][]string{
		"a new price":                {price, "use 03-10 10 a", "bills 10 1", "use 03-20 10 a", "bills 10 1", "use 03-21 12 b", "bills 12 2", "use 04-01 1 a", "bills 13 3"},
		"a new price, told late":     {"use 03-10 10 a", "use 03-20 12 b", price, "bills 12 2"},
		"an edge of one meter":       {`INSERT INTO weir.edges VALUES ('t', '2026-03-15Z', 'period', '{max}')`, "use 03-10 10 a", "use 03-20 10 a", "bills 20 1"},
		"after the last edge":        {edge, "use 03-16 10 a", "use 04-14 3 a", "bills 10 1", "use 04-16 7 a", "bills 17 2"},
		"an edge in time":            {edge, "use 03-10 10 a", "use 03-20 10 a", "bills 20 2"},
		"a deleted edge":             {edge, "use 03-10 10 a", "use 03-20 12 b", "use 03-20 1 a", noEdge, "bills 12 2", "use 03-21 15 b", "bills 15 2"},
		"deleted after it is billed": {edge, "use 03-10 10 a", "use 03-20 10 a", "bills 20 2", noEdge, "use 03-21 1 a", "bills 10 1"},
		"a late edge":                {"use 03-10 10 a", "use 03-16 10 a", edge, "use 03-20 10 a", "bills 20 2", noEdge, "bills 10 1"},
		"late, and owes nothing":     {"use 03-10 10 a", "bills 10 1", "use 03-16 5 a", edge, "use 03-20 7 a", "bills 17 2"},
		"an edge before all usage":   {"use 03-16 10 a", "bills 10 1", edge, "use 03-20 11 a", "bills 11 1"},
		"deleted, in the next month": {edge, "use 04-16 10 a", "bills 10 1", noEdge, "use 04-17 11 a", "bills 11 1"},
		"deleted, with two months":   {long, "use 03-16 10 a", "use 04-16 10 a", noEdge, "bills 20 2", long, "bills 10 1"},
		"an edge within what is billed": {"use 03-10 1 a", "use 03-16 10 a", "bills 10 1", edge, "use 03-20 11 a", "bills 12 2",
			`UPDATE weir.edges SET at = '2026-03-21Z'`, "bills 11 1", "use 03-22 3 a", "bills 14 2"},
		"late, with no more usage": {"use 03-10 5 a", "use 03-16 3 a", "bills 5 1", edge, "bills 8 2"},
		"late, and so is a row":    {"use 03-16 5 a", "bills 5 1", edge, "use 03-10 3 a", "bills 8 2"},
		"deleted and put back":     {edge, "use 03-10 5 a", "use 03-20 3 a", "bills 8 2", noEdge, "bills 5 1", edge, "bills 8 2"},
		"a changed meter":          {"use 03-10 10 a", "bills 10 1", changed, "use 03-20 10 a", "bills 10 1", "use 03-21 12 b", "bills 12 2", "use 04-01 1 a", "bills 13 3"},
		"another table": {"use 03-10 10 a", `UPDATE weir.windows SET source = 'old'; UPDATE weir.seen SET source = 'old'`,
			"use 03-20 4 a", "use 03-20 4 b", "bills 10 2"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('max', 'max', 'test', '1 day'), ('unique', 'unique', 'test', '1 day')`)
			c := cutter(t, db.URL())
			for i, step := range steps {
				switch f := strings.Fields(step); f[0] {
				case "use":
					row := f[2] + " 2026-" + f[1] + `T12:00:00Z {"zone":"z"} ` + f[3]
					insert(t, db, "t max "+row+"\nt unique "+row)
					cutAll(t, c)
				case "bills":
					emitted(t, db, c, "")
					if got := text(t, db.Pool(), `
SELECT concat_ws(' ', 'bills', string_agg(sum::text, ' ' ORDER BY meter), (SELECT min(held) FROM weir.windows))
  FROM (SELECT payload ->> 'meter' AS meter, sum((payload ->> 'value')::numeric) FROM weir.outbox GROUP BY 1) m`); got != step {
						t.Fatalf("step %d: want %s, got %s", i, step, got)
					}
				default:
					db.Exec(t, step)
				}
			}
			if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.windows WHERE (dimensions <> '{}') <> ($1 AND from_at >= '2026-04-01Z')`, slices.Contains(steps, changed)); got != "0" {
				t.Error("new dimensions must hold from the next period on")
			}
		})
	}
}

// Series that were told apart by different dimensions may have the same usage.
func TestMixedDimensionsAreHeld(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'max', 'test')`)
	c := cutter(t, db.URL())
	const row = `t m 3 2026-03-10T12:00:00Z {"zone":"z"}`
	emitted(t, db, c, row)
	db.Exec(t, `UPDATE weir.meters SET dimensions = '{zone}'`)
	if got := emitted(t, db, c, row); got != "" || text(t, db.Pool(), `SELECT min(held) FROM weir.windows`) != "mixed_dimensions" {
		t.Errorf("want it held, got the items %q", got)
	}
	if emitted(t, db, c, strings.Replace(row, "03-10", "04-10", 1)) == "" {
		t.Error("the next period is held too")
	}
	writeOff(t, db, HeldFilter{Held: "mixed_dimensions"})
	if got := emitted(t, db, c, ""); got != "" || text(t, db.Pool(), `SELECT count(held)::text FROM weir.windows`) != "0" {
		t.Errorf("a period that was billed by hand is held again, or has the items %q", got)
	}
}

// The example of docs/billing/periods.md makes the periods of a subscription's metered prices those of its tenant.
func TestEdgesOfSubscriptions(t *testing.T) {
	page, err := os.ReadFile("../../../examples/sql/edges_from_stripe.sql")
	if err != nil {
		t.Fatal(err)
	}
	statement := regexp.MustCompile(`INSERT INTO weir.edges [^;]+jsonb_path_query[^;]+`).FindString(string(page))
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'max', 'test')`)
	day := func(m time.Month, d int) int64 { return time.Date(2026, m, d, 9, 30, 7, 0, time.UTC).Unix() }
	const item = `{"current_period_start": %d, "current_period_end": %d, "price": {"recurring": {"usage_type": %q}}}`
	for _, m := range []time.Month{4, 3, 4} {
		db.Exec(t, statement, "t", fmt.Sprintf(`{"data": {"object": {"items": {"data": [`+item+`, `+item+`]}}}}`,
			day(m, 15), day(m+1, 15), "metered", day(4, 1), day(12, 1), "licensed"))
	}
	emitted(t, db, cutter(t, db.URL()), "t m 3 2026-03-20T00:00:00Z\n t m 5 2026-04-15T09:30:06Z\n t m 2 2026-04-15T09:30:07Z")
	if got := text(t, db.Pool(), `SELECT string_agg(payload ->> 'value', ' ' ORDER BY subject_ref) FROM weir.outbox`); got != "5 2" {
		t.Errorf("want a maximum for each period, got %s", got)
	}
}

// Whatever is done to its edges in between, a tenant that ends with one period has paid for its maximum and its keys once.
// While it has several, no item makes one of them cost more than that, and each is billed exactly.
func TestEdgesAtRandom(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('max', 'max', 'test', '0'), ('unique', 'unique', 'test', '0')`)
	db.Exec(t, `CREATE FUNCTION public.draw(tenant int, step int, of int) RETURNS int RETURN abs(hashtext(concat_ws(' ', tenant, step, of)) % of)`)
	c := cutter(t, db.URL())
	const (
		tenants = ` FROM generate_series(1, 60) t`
		use     = `INSERT INTO weir.usage (tenant_key, meter, value, key, at)
			SELECT t, m, 1 + draw(t, $1, 9), draw(t, $1, 8), timestamptz '2026-03-01T12:00Z' + draw(t, $1, 90) * interval '24 hours'` + tenants + `, unnest('{max,unique}'::text[]) m`
		owed = `(SELECT CASE o.meter WHEN 'max' THEN max(value) ELSE count(DISTINCT key) END FROM weir.usage u WHERE u.tenant_key = o.tenant_key)`
	)
	db.Exec(t, `CREATE VIEW public.billed AS SELECT id, tenant_key, payload ->> 'meter' AS meter, (payload ->> 'value')::numeric AS value, (payload ->> 'timestamp')::timestamptz AS at FROM weir.outbox`)
	for step := range 15 {
		db.Exec(t, `DELETE FROM weir.edges WHERE draw(tenant_key::int, $1, 3) = 0`, step)
		db.Exec(t, `INSERT INTO weir.edges SELECT t, timestamptz '2026-03-01Z' + draw(t, $1, 91) * interval '24 hours'`+tenants+` WHERE draw(t, $1, 2) = 0 ON CONFLICT DO NOTHING`, step)
		before := text(t, db.Pool(), `SELECT coalesce(max(id), 0)::text FROM billed`)
		db.Exec(t, use, step)
		emitted(t, db, c, "")
		if got := text(t, db.Pool(), `SELECT count(*)::text FROM billed o, LATERAL (SELECT * FROM weir.period(o.tenant_key, o.meter, o.at)) p WHERE o.id > $1 AND `+owed+` <
			(SELECT sum(value) FROM billed b WHERE (b.tenant_key, b.meter) = (o.tenant_key, o.meter) AND b.at >= p.begins AND b.at < p.ends)`, before); got != "0" {
			t.Fatalf("step %d: %s items bill too much", step, got)
		}
		if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage o, LATERAL (SELECT * FROM weir.period(o.tenant_key, o.meter, o.at)) p
			WHERE `+strings.TrimSuffix(owed, ")")+` AND u.at >= p.begins AND u.at < p.ends) IS DISTINCT FROM
			      (SELECT sum(value) FROM billed b WHERE (b.tenant_key, b.meter) = (o.tenant_key, o.meter) AND b.at >= p.begins AND b.at < p.ends)`); got != "0" {
			t.Fatalf("step %d: %s rows are in periods whose bill is wrong", step, got)
		}
	}
	db.Exec(t, `DELETE FROM weir.edges; INSERT INTO weir.edges SELECT t, unnest('{2026-02-01Z,2026-07-01Z}'::timestamptz[])`+tenants)
	db.Exec(t, use, 15)
	emitted(t, db, c, "")
	if got := text(t, db.Pool(), `SELECT count(*)::text FROM (SELECT tenant_key, meter, sum(value) FROM billed GROUP BY 1, 2) o WHERE sum = `+owed); got != "120" {
		t.Errorf("%s of 120 bills are right", got)
	}
}

func TestTruncatedEdgesAreNoticed(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'max', 'test')`)
	db.Exec(t, `INSERT INTO weir.edges VALUES ('t', '2026-03-02Z'), ('t', '2026-03-15Z')`)
	c := cutter(t, db.URL())
	emitted(t, db, c, "t m 3 2026-03-10T00:00:00Z\n t m 5 2026-03-20T00:00:00Z")
	db.Exec(t, `TRUNCATE weir.edges`)
	emitted(t, db, c, "")
	if got := text(t, db.Pool(), billedSQL); got != "t 5" {
		t.Errorf("want the month's maximum billed once, got %s", got)
	}
}
