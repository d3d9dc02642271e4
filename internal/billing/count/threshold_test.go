package count

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// around gives the tenant t a period that began 10 days ago and lasts for 20 more, and one of 20 days before it.
const around = `
INSERT INTO weir.edges (tenant_key, at) SELECT 't', date_trunc('day', now(), 'UTC') + d * interval '24 hours' FROM unnest('{-30,-10,20}'::int[]) d`

// used records usage of the tenant t, so many days ago.
func used(meter string, value, days int, key ...string) string {
	return fmt.Sprintf(`INSERT INTO weir.usage (tenant_key, meter, value, at, key) VALUES ('t', '%s', %d, now() - %d * interval '24 hours', '%s')`,
		meter, value, days, strings.Join(key, ""))
}

// limited sets a limit with the steps 80 and 100.
func limited(tenant, meter string, quantity any) string {
	return fmt.Sprintf(`INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity, steps, since) VALUES ('%s', '%s', 'hooks', %v, '{100,80}', '-infinity')
		ON CONFLICT (tenant_key, meter, exporter) DO UPDATE SET quantity = excluded.quantity`, tenant, meter, quantity)
}

// firedSQL lists the items of thresholds after an id.
const firedSQL = `
SELECT coalesce(string_agg(concat(' ', CASE WHEN tenant_key <> 't' THEN tenant_key || ':' END, payload ->> 'step', '%/', payload ->> 'limit',
                                  CASE WHEN (payload ->> 'ends')::timestamptz < now() THEN '(past)' END), '' ORDER BY tenant_key, id), '')
  FROM weir.outbox
 WHERE subject_kind = 'threshold' AND id > $1::text::bigint`

const lastItemSQL = `SELECT coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0)::text`

// fire runs steps of SQL. One that begins with = counts, and lists the new items.
func fire(t *testing.T, db *pgtest.DB, steps ...string) {
	t.Helper()
	c := cutter(t, db.URL())
	defer c.DB.(interface{ Close() }).Close()
	for i, step := range steps {
		if !strings.HasPrefix(step, "=") {
			db.Exec(t, step)
			continue
		}
		after := text(t, db.Pool(), lastItemSQL)
		cutAll(t, c)
		if got := "=" + text(t, db.Pool(), firedSQL, after); got != step {
			t.Fatalf("step %d: want %s, got %s", i, step, got)
		}
	}
}

const gigabytes = `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('gb', 'time_weighted', 'test')`

const removeItems = `WITH o AS (DELETE FROM weir.outbox RETURNING id) DELETE FROM weir.deliveries d USING o WHERE d.id = o.id; TRUNCATE weir.removed_items`

// Each step enqueues one item a period.
func TestThresholdsFireOnce(t *testing.T) {
	pgtest.Long(t)
	edge := func(days int) string {
		return fmt.Sprintf(`INSERT INTO weir.edges (tenant_key, at) VALUES ('t', date_trunc('second', now()) - %d * interval '24 hours')`, days)
	}
	for name, steps := range map[string][]string{
		"corrections": {limited("t", "sum", 100), used("sum", 50, 3), "=", used("sum", 29, 0), "=", used("sum", 1, 5), "= 80%/100",
			used("sum", -40, 3), "=", used("sum", 59, 0), "=", used("sum", 1, 0), "= 100%/100", used("sum", -50, 0), "=", used("sum", 500, 0), "="},
		"limits change": {limited("t", "sum", 100), used("sum", 90, 1), "= 80%/100", limited("t", "sum", 200), "=", used("sum", 70, 0), "= 80%/200",
			limited("t", "sum", "100.0"), "= 100%/100", limited("t", "sum", 200), "=", limited("t", "sum", 50), "= 80%/50 100%/50",
			`DELETE FROM weir.thresholds`, "=", limited("t", "sum", 50), "="},
		"all tenants": {used("sum", 90, 1), `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('u', 'sum', 85, now() + interval '1 hour')`,
			strings.Replace(around, "'t'", "'u'", 1), "=", limited("t", "sum", "NULL"), limited("", "sum", 100), "= u:80%/100",
			limited("t", "sum", 1000), used("sum", 10, 0), "=", `DELETE FROM weir.thresholds WHERE tenant_key = 't'`, "= 80%/100 100%/100"},
		"past period": {limited("t", "sum", 100), used("sum", 70, 15), used("sum", 85, 1), "= 80%/100", used("sum", 10, 20), "= 80%/100(past)", used("sum", 1, 20), "=",
			limited("t", "sum", 10), used("sum", 1, 20), "= 80%/10 100%/10"},
		"edges": {limited("t", "sum", 100), used("sum", 85, 3), "= 80%/100", edge(6), "=", used("sum", 1, 3), "=",
			`UPDATE weir.edges SET at = at + interval '1 hour'`, "=", edge(1), "=", used("sum", 80, 0), "= 80%/100",
			`DELETE FROM weir.edges WHERE at > now() - interval '2 days' AND at < now()`, "= 100%/100"},
		"retention": {limited("t", "sum", 100), used("sum", 85, 3), "= 80%/100", removeItems, `TRUNCATE weir.gauges`, used("sum", 1, 0), "="},
		"restored outbox": {limited("t", "sum", 100), used("sum", 85, 3), "= 80%/100", `TRUNCATE weir.crossings, weir.gauges`,
			`UPDATE weir.edges SET at = at + interval '1 hour' WHERE at > now()`, used("sum", 1, 0), "="},
		"count":  {limited("t", "count", 3), used("count", 0, 1), used("count", 9, 2), "=", used("count", -1, 1), "=", used("count", 1, 0), "=", used("count", 1, 0), "= 80%/3 100%/3"},
		"max":    {limited("t", "max", 10), used("max", 7, 1), "=", used("max", 6, 0), "=", used("max", 8, 4), "= 80%/10"},
		"unique": {limited("t", "unique", 2), used("unique", 1, 1, "a"), "=", used("unique", 1, 0, "a"), "=", used("unique", 1, 0, "b"), "= 80%/2 100%/2"},
		"last": {limited("t", "last", 10), used("last", 7, 15), "=", used("last", 7, 3), "=", used("last", 9, 4), "=", used("last", 8, 2), "= 80%/10",
			used("last", 1, 1), "=", used("last", 9, 0), "="},
		"time-weighted": {gigabytes, limited("t", "gb", 100), used("gb", 1, 3), "=", used("gb", 1, 4), "= 80%/100", used("gb", 0, 2), "=", used("gb", 5, 1), "= 100%/100"},
		"shadow": {`INSERT INTO weir.cutovers (meter, tenant_key, at) VALUES ('sum', '', '-infinity'); UPDATE weir.meters SET grace = '0'`, limited("t", "sum", 10),
			used("sum", 7, 1), "=", used("sum", 1, 1), "= 80%/10"},
		"strays": {limited("t", "new", 10), used("new", 8, 1), "=", `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('new', 'sum', 'test')`, "= 80%/10"},
		"held":   {`UPDATE weir.meters SET needs_customer = true, grace = '0'`, limited("t", "sum", 10), used("sum", 8, 1), "= 80%/10"},
		"billing lanes": {`INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('r', '1', now(), '{"hooks": {"type": "metronome"}}')`, limited("t", "sum", 10),
			`INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity) VALUES ('', 'sum', 'stripe', 1)`, used("sum", 80, 1), "="},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			fire(t, db, append([]string{everyAggregate, around}, steps...)...)
		})
	}
}

// The item is part of the pass that counts the row, and a pass that is lost makes the same item again.
func TestThresholdsAreInThePass(t *testing.T) {
	db := pgtest.Migrated(t)
	fire(t, db, everyAggregate, around, limited("", "sum", 100), used("sum", 10, 1), "=", used("sum", 70, 1),
		`CREATE FUNCTION public.lose() RETURNS trigger LANGUAGE plpgsql AS
		 $$BEGIN RAISE 'lost %', (SELECT encode(identity, 'hex') || payload FROM weir.outbox WHERE subject_kind = 'threshold'); END$$;
		 CREATE TRIGGER lose AFTER UPDATE ON weir.cursors EXECUTE FUNCTION public.lose()`)
	_, lost := cutter(t, db.URL()).Cut(t.Context())
	fire(t, db, `DROP TRIGGER lose ON weir.cursors`, used("sum", 5, 0), "= 80%/100")
	item := text(t, db.Pool(), `SELECT encode(identity, 'hex') || payload FROM weir.outbox WHERE subject_kind = 'threshold'`)
	if lost == nil || !strings.Contains(lost.Error(), item) {
		t.Errorf("want the lost pass to have made %s, got %v", item, lost)
	}
}

// An item that is refused, and a gauge that is locked, stop neither counting nor the items of other tenants.
func TestBadThresholdsStopNothing(t *testing.T) {
	pgtest.Long(t)
	const others = `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT 'u' || n, 'sum', 80, now() + interval '1 hour' FROM generate_series(1, 3) n`
	const refuse = `CREATE FUNCTION public.refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN %s; END$$;
		CREATE %s ON weir.outbox %s FOR EACH ROW WHEN (NEW.tenant_key = 't' AND NEW.subject_kind = 'threshold') EXECUTE FUNCTION public.refuse()`
	for problem, trigger := range map[string]string{
		"not now":                     fmt.Sprintf(refuse, "RAISE 'not now'", "TRIGGER refuse BEFORE INSERT", ""),
		"not at the end":              fmt.Sprintf(refuse, "RAISE 'not at the end'", "CONSTRAINT TRIGGER refuse AFTER INSERT", "INITIALLY DEFERRED"),
		"a trigger has skipped a row": fmt.Sprintf(refuse, "RETURN NULL", "TRIGGER refuse BEFORE INSERT", ""),
	} {
		db := pgtest.Migrated(t)
		fire(t, db, everyAggregate, around, trigger, limited("", "sum", 100), used("sum", 80, 0), others, "= u1:80%/100 u2:80%/100 u3:80%/100")
		if got, err := report.ReadUnjudged(t.Context(), relaytest.Pool(t, db)); err != nil || len(got) != 1 || got[0] != (report.Unjudged{Meter: "sum", Tenants: 1, Tenant: "t", Problem: problem}) {
			t.Errorf("want the problem %q, got %+v, %v", problem, got, err)
		}
		if done, err := cutter(t, db.URL()).Cut(t.Context()); err != nil || done.More || done.Next.IsZero() || time.Until(done.Next) > time.Minute {
			t.Errorf("want a try within a minute, got %+v, %v", done, err)
		}
		fire(t, db, `DROP TRIGGER refuse ON weir.outbox`, `UPDATE weir.gauges SET due_at = now() WHERE problem IS NOT NULL`, "= 80%/100")
		if got, err := report.ReadUnjudged(t.Context(), relaytest.Pool(t, db)); err != nil || len(got) > 0 {
			t.Errorf("want no problem, got %+v, %v", got, err)
		}
	}

	db := pgtest.Migrated(t)
	fire(t, db, everyAggregate, around, limited("", "sum", 100), used("sum", 10, 0), "=")
	release := hold(t, db, `SELECT FROM weir.gauges FOR UPDATE`)
	fire(t, db, used("sum", 70, 0), "=")
	if got := text(t, db.Pool(), `SELECT sum(total)::text FROM weir.windows`); got != "80" {
		t.Errorf("want 80 counted beside a locked gauge, got %s", got)
	}
	release()
	fire(t, db, "= 80%/100")
}
