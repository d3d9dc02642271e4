package rounds

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// Among many finished rows, the statements read those that wait, and few others.
func TestPlansReadWhatWaits(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 't', i::text, 'test', '1', '{}' FROM generate_series(1, 20000) i`)
	db.Exec(t, `
UPDATE weir.deliveries
   SET state = CASE WHEN id % 1000 = 0 THEN 'accepted' WHEN id % 1000 = 1 THEN 'pending' ELSE 'confirmed' END,
       accepted_at = CASE WHEN id % 1000 <> 1 THEN now() END,
       confirmed_at = CASE WHEN id % 1000 > 1 THEN now() END`)
	db.Exec(t, `
INSERT INTO weir.awaiting (exporter, mode, meter, customer, hour, oldest, items)
SELECT 'stripe', 'test', 'm', i % 5000, date_bin('1 hour', now(), '2000-01-01Z') - i / 5000 * interval '1 hour', now(), ARRAY[i] FROM generate_series(1, 20000) i`)
	db.Exec(t, `VACUUM ANALYZE weir.deliveries, weir.outbox, weir.awaiting`)
	settings, err := pgx.ParseConfig(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(settings.RuntimeParams, machine.SessionParameters())
	conn, err := pgx.ConnectConfig(t.Context(), settings)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	for i, s := range []struct{ sql, types, arguments string }{
		{waitingSQL, `text, text[], timestamptz, timestamptz, float8, bigint, bigint`, `'stripe', '{}', 'tomorrow', '-infinity', 864000, 20, 3`},
		{`SELECT id FROM ` + UnreadableSQL, `text, text`, `'stripe', 'test'`},
		{`SELECT id FROM weir.awaiting WHERE exporter = $1 AND ` + beforeKeptSQL, `text, float8`, `'stripe', 864000`},
		{toRelistSQL, `text, text, bigint, float8, text`, `'stripe', 'test', 0, 864000, 'live'`},
		{compare.UnresolvedSQL, ``, ``},
		{resolveReportedSQL, `text, timestamptz`, `'stripe', 'now'`},
	} {
		if _, err := conn.Exec(t.Context(), fmt.Sprintf("PREPARE s%d %s AS %s", i, inBrackets(s.types), s.sql)); err != nil {
			t.Fatalf("%v: %s", err, s.sql)
		}
		rows, err := conn.Query(t.Context(), fmt.Sprintf("EXPLAIN (ANALYZE, TIMING OFF) EXECUTE s%d %s", i, inBrackets(s.arguments)), pgx.QueryExecModeSimpleProtocol)
		if err != nil {
			t.Fatal(err)
		}
		lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			t.Fatal(err)
		}
		plan := strings.Join(lines, "\n")
		if regexp.MustCompile(`actual rows=\d{3,}|Removed by (?:Join )?Filter: \d{3,}`).MatchString(plan) || strings.Contains(plan, "Seq Scan on deliveries") {
			t.Errorf("reads more than what waits:\n%s", plan)
		}
	}
}

func inBrackets(list string) string {
	if list == "" {
		return ""
	}
	return "(" + list + ")"
}
