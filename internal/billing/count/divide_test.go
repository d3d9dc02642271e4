package count

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// diarySQL attaches the table facts. Its times are those of the day before yesterday, which begins a period.
const diarySQL = everyAggregate + `;
CREATE TABLE facts (LIKE weir.usage INCLUDING DEFAULTS INCLUDING INDEXES);
CREATE VIEW weir.source_facts AS TABLE facts;
SELECT weir.attach_usage('facts');
CREATE TABLE day AS SELECT date_trunc('day', now(), 'UTC') - interval '48 hours' AS begins;
CREATE FUNCTION at(clock text) RETURNS timestamptz STABLE RETURN (SELECT begins FROM day) + clock::interval;
CREATE VIEW billed AS
SELECT o.id, o.tenant_key, p.*
  FROM weir.outbox o, jsonb_to_record(o.payload) AS p (customer text, meter text, value numeric, timestamp timestamptz)`

// diaryLinesSQL is what the items of the customer $1 bill between each two of its edges.
const diaryLinesSQL = `
SELECT string_agg(coalesce(trim_scale(value), 0)::text, '|' ORDER BY at)
  FROM (SELECT at, lead(at) OVER (ORDER BY at) AS until FROM weir.edges WHERE tenant_key = $1) e, LATERAL (
       SELECT CASE min(meter) WHEN 'last' THEN (array_agg(value ORDER BY timestamp DESC))[1] ELSE sum(value) END AS value
         FROM billed
        WHERE customer = $1 AND timestamp <@ tstzrange(at, until)) b`

// diary is a database with usage in weir.usage and in an attached table.
type diary struct {
	*pgtest.DB
	own, facts *pass.Cutter
}

func newDiary(t *testing.T) diary {
	db := pgtest.Migrated(t)
	db.Exec(t, diarySQL)
	own := cutter(t, db.URL())
	return diary{DB: db, own: own, facts: &pass.Cutter{DB: own.DB, Source: "facts"}}
}

func (d diary) send(t *testing.T) {
	t.Helper()
	cutAll(t, d.facts)
	emitted(t, d.DB, d.own, "")
}

// play runs the steps of a tenant's story, which commas separate. A step is "TIME VALUE [KEY]" for a row of facts,
// "= LINES" for the bill after everything has emitted, or one of the words below.
func (d diary) play(t *testing.T, tenant, meter, story string) {
	t.Helper()
	for step := range strings.SplitSeq("edge 0:00,"+story, ",") {
		switch w := append(strings.Fields(step), ""); w[0] {
		case "edge":
			d.Exec(t, `INSERT INTO weir.edges VALUES ($1, at($2))`, tenant, w[1])
		case "price":
			d.Exec(t, `INSERT INTO weir.edges VALUES ($1, at($2), 'price', ARRAY[$3], jsonb_build_object($3::text, $1::text))`,
				tenant, w[1], meter)
		case "delete":
			d.Exec(t, `DELETE FROM facts WHERE tenant_key = $1 AND at = at($2)`, tenant, w[1])
		case "change":
			d.Exec(t, `UPDATE facts SET value = $3::text::numeric WHERE tenant_key = $1 AND at = at($2)`, tenant, w[1], w[2])
		case "abandon":
			d.Exec(t, `SET LOCAL session_replication_role = replica;
				UPDATE weir.deliveries SET state = 'rejected', last_error = 'no',
				       abandoned_at = now(), abandoned_by = 'ada', abandon_reason = 'waived'
				 WHERE id = (SELECT max(id) FROM weir.outbox)`)
		case "sent":
			d.Exec(t, `SET LOCAL session_replication_role = replica;
				UPDATE weir.outbox SET inserted_at = at('`+w[1]+`') WHERE id = (SELECT max(id) FROM weir.outbox)`)
		case "count":
			cutAll(t, d.facts)
		case "repeat":
			d.send(t)
			if err := RepeatLevels(t.Context(), d.Pool(), meter); err != nil {
				t.Fatal(err)
			}
		case "=":
			d.send(t)
			held := text(t, d.Pool(), `SELECT coalesce(min(held), '') FROM weir.windows WHERE tenant_key = $1`, tenant)
			if got := text(t, d.Pool(), diaryLinesSQL, tenant); got != w[1] || held != w[2] {
				t.Fatalf("want%s, got %s %s", step, got, held)
			}
		default:
			d.Exec(t, `INSERT INTO facts VALUES ($1, $2, $3::text::numeric, at($4), '{}', $5)`, tenant, meter, w[1], w[0], w[2])
		}
	}
}

// Each line gets the aggregate of its own usage, however late its edge comes.
func TestLinesAreOwedTheirUsage(t *testing.T) {
	pgtest.LongCore(t)
	d := newDiary(t)
	const sent = "14:10 900, 14:50 40, = 940, "
	for _, tt := range []struct{ name, meter, story string }{
		{"unsent", "sum", "14:10 900, 14:50 40, count, edge 14:40, = 900|40"},
		{"sent", "sum", sent + "edge 14:40, 14:45 1, = 900|41, 14:30 5, = 905|41, edge 14:20, = 900|5|41"},
		{"earlier row deleted", "sum", sent + "delete 14:10, edge 14:40, = 900|40"},
		{"later row deleted", "sum", sent + "delete 14:50, edge 14:40, = 900|40"},
		{"row changed", "sum", sent + "change 14:10 0, edge 14:40, = 900|40"},
		{"item abandoned", "sum", sent + "abandon, edge 14:40, = 0|940"},
		{"no row left", "sum", "14:10 9, 14:50 4, count, delete 14:10, delete 14:50, edge 14:40, = 0|0 late_edge"},
		{"levels of an hour", "last", "14:10 2, 14:20 5, 14:50 9, = 9, edge 14:40, = 5|9"},
		{"levels of three hours", "last", "12:10 2, 13:20 5, 14:50 9, = 9, edge 14:40, = 5|9"},
		{"upgrade", "max", "9:00 4, = 4, 14:10 10, count, price 14:40, = 4|6, 15:00 10, = 4|6"},
		{"upgrade learnt late", "max", "9:00 4, = 4, sent 9:05, 14:38 10, = 10, sent 14:45, price 14:40, = 4|6, " +
			"sent 14:50, price 16:00, = 4|6|0"},
		{"key in the upgrade's minute", "unique", "9:00 1 a, = 1, 14:40:19 1 b, = 2, sent 14:44, price 14:40:33, = 1|1"},
		{"old peak deleted", "max", "9:00 7, count, 14:50 9, = 9, delete 9:00, edge 14:40, = 7|9"},
		{"old keys deleted", "unique", "9:00 1 a, 9:00 1 b, 14:50 1 b, 14:50 1 c, = 3, delete 9:00, edge 14:40, = 2|2"},
		{"repeated", "max", "9:00 12, 10:00 10, edge 14:40, repeat, repeat, = 12|10, 15:00 3, = 12|10, " +
			"11:00 8, repeat, = 12|8, edge 16:00, repeat, = 12|8|3, edge 17:00, repeat, = 12|8|3|3"},
		{"repeated after a late edge", "max", "9:00 10, 15:00 3, = 10, edge 14:40, repeat, = 10|10"},
		{"repeated twice in a minute", "max", "9:00 10, edge 14:40:05, repeat, = 10|10, edge 14:40:30, repeat, = 10|10|10"},
		{"level 0", "max", "9:00 10, 10:00 0, edge 14:40, repeat, = 10|0"},
	} {
		t.Run(tt.name, func(t *testing.T) { d.play(t, tt.name, tt.meter, tt.story) })
	}
}

func TestTenantsOfACustomerAddTheirLevels(t *testing.T) {
	d := newDiary(t)
	d.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('b', 'a'), ('idle', 'a')`)
	d.play(t, "idle", "last", "-1:00 70")
	d.play(t, "b", "last", "10:00 3")
	d.play(t, "a", "last", "9:00 500, = 503, 9:30 400, = 403, 11:00 0, = 3")
}

// A cancellation takes no tenant's level out of the time that was paid for.
func TestLevelsOfFormerPayersStillAddUp(t *testing.T) {
	d := newDiary(t)
	d.Exec(t, `INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, subscribed)
		SELECT tenant, 'stripe', at(clock), at(clock), true, customer, '{}'
		  FROM unnest('{a,b}'::text[]) tenant, (VALUES ('0:00', 'a'), ('12:00', NULL)) v (clock, customer)`)
	d.play(t, "b", "last", "9:00 81")
	d.play(t, "a", "last", "10:00 39, = 120, edge 12:00, = 120|0")
}

// Nor does a level that was counted just after the end, before that was known.
func TestLevelAfterTheEndHidesNoTenant(t *testing.T) {
	d := newDiary(t)
	d.Exec(t, `INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, subscribed)
		SELECT tenant, 'stripe', at('0:00'), at('0:00'), true, 'a', '{}' FROM unnest('{a,b}'::text[]) tenant`)
	d.play(t, "b", "last", "9:00 25, 12:58 20, count, edge 12:55")
	d.Exec(t, `UPDATE weir.payers
		SET subscribed = jsonb_build_object('last', tstzmultirange(tstzrange(NULL, at('12:55'))))`)
	d.play(t, "a", "last", "12:46 1, edge 12:55, = 26|0")
}

// A single run leaves no gain for the next one that has waited long enough.
func TestOnceSendsOldGains(t *testing.T) {
	d := newDiary(t)
	d.play(t, "t", "unique", "9:00 1 a, 48:00 1 a")
	if err := (&Counter{DB: d.own.DB}).Once(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := text(t, d.Pool(), diaryLinesSQL, "t"); got != "1" {
		t.Errorf("want the key sent, got %s", got)
	}
}

// A running relay divides beside its cuts.
func TestRunDividesWindows(t *testing.T) {
	pgtest.LongCore(t)
	d := newDiary(t)
	d.play(t, "t", "sum", "14:10 900, 14:50 40, = 940, edge 14:40")
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		(&Counter{DB: d.own.DB, Interval: 20 * time.Millisecond}).Run(ctx)
	}()
	err := wait.Until(ctx, 20*time.Millisecond, func() (bool, error) {
		return text(t, d.Pool(), diaryLinesSQL, "t") == "900|40", nil
	})
	stop()
	if <-ended; err != nil {
		t.Fatal(err)
	}
}

// A step that was reached only with usage from before a late edge is announced again when the period reaches it.
func TestThresholdsFollowALateEdge(t *testing.T) {
	d := newDiary(t)
	d.Exec(t, `INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity, steps)
		VALUES ('t', 'sum', 'hooks', 920, '{100}')`)
	d.play(t, "t", "sum", "14:10 900, 14:50 40, = 940, edge 14:40, = 900|40, 16:00 890, = 900|930")
	if got := text(t, d.Pool(), `SELECT string_agg(total::text, ' ' ORDER BY at) FROM weir.crossings`); got != "940 930" {
		t.Errorf("want the step reached at 940 and at 930, got %s", got)
	}
}

// wrongLinesSQL lists the lines that differ from their rows, if the provider cuts at the second or at the minute.
const wrongLinesSQL = `
WITH lines AS (
    SELECT tenant_key, at AS begins, lead(at, 1, 'infinity') OVER (PARTITION BY tenant_key ORDER BY at) AS ends
      FROM weir.edges
), rows AS MATERIALIZED (TABLE weir.usage UNION ALL TABLE facts), items AS MATERIALIZED (TABLE billed)
SELECT coalesce(string_agg(concat_ws(' ', tenant_key, meter, begins, cut, owed, total, sent), E'\n'), '')
  FROM lines l, weir.meters m, unnest('{second,minute}'::text[]) cut,
       weir.period_total(l.tenant_key, m.meter, l.begins, l.ends, false), LATERAL (
       SELECT CASE m.meter WHEN 'sum' THEN sum(value) WHEN 'count' THEN count(*) WHEN 'max' THEN max(value)
              WHEN 'unique' THEN count(DISTINCT key) ELSE (array_agg(value ORDER BY at DESC, value DESC))[1] END AS owed
         FROM rows r
        WHERE (r.tenant_key, r.meter) = (l.tenant_key, m.meter) AND r.at >= l.begins AND r.at < l.ends) r, LATERAL (
       SELECT CASE m.meter WHEN 'last' THEN (array_agg(value ORDER BY timestamp DESC, id))[1] ELSE sum(value) END AS sent
         FROM items b
        WHERE (b.tenant_key, b.meter) = (l.tenant_key, m.meter)
          AND b.timestamp >= date_trunc(cut, l.begins) AND b.timestamp < date_trunc(cut, l.ends)) b
 WHERE (meter, cut) <> ('last', 'minute') -- a level can't be taken back
   AND (coalesce(owed, 0) <> coalesce(sent, 0) OR owed <> total)`

// Rows and edges come in any order. Every line is right, thresholds have its number, and the audit adds up.
func TestLateEdgesAtRandom(t *testing.T) {
	pgtest.Long(t)
	d := newDiary(t)
	d.Exec(t, `CREATE VIEW tenants AS SELECT generate_series(1, 12) AS t;
		CREATE FUNCTION draw(t int, step int, of int) RETURNS int RETURN abs(hashtext(concat_ws(' ', t, step, of)) % of);
		INSERT INTO weir.edges SELECT t, at('0:00') FROM tenants`)
	for step := range 8 {
		for i, table := range []string{"weir.usage", "facts"} {
			d.Exec(t, fmt.Sprintf(`INSERT INTO %s (tenant_key, meter, value, key, at)
				SELECT t, meter, 1 + draw(t, n, 20), draw(t, n, 8),
				       at('9:00') + draw(t, n, 30) * interval '5 minutes' + draw(t, n, 5) * interval '20 seconds'
				       + n * interval '1 millisecond'
				  FROM tenants, weir.meters, generate_series($1::int, $1 + 2) n
				 WHERE t %% 3 <> %d`, table, i), 10*step+5*i)
		}
		d.Exec(t, `INSERT INTO weir.edges
			SELECT t, at('9:00:35') + draw(t, n, 29) * interval '5 minutes'
			  FROM tenants, generate_series($1::int, $1 + 1) n
			 WHERE draw(t, n, 3) = 0 ON CONFLICT DO NOTHING`, 10*step)
		cutAll(t, d.facts)
		if step%3 == 2 {
			continue
		}
		d.send(t)
		if wrong := text(t, d.Pool(), wrongLinesSQL); wrong != "" {
			t.Fatalf("step %d:\n%s", step, wrong)
		}
	}
	audits, err := report.ReadAudit(t.Context(), d.Pool())
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range audits {
		if a.Drift() || a.Removed()+a.Held > 0 || a.Meter != "last" && a.Emitted != a.ItemsValue {
			t.Errorf("audit: %+v", a)
		}
	}
}
