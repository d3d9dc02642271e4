package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// A published row keeps its decimals, and everything that reads it rounds it.
func TestPublishedUsageIsRounded(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, everyAggregate+`; CREATE PUBLICATION app FOR ALL TABLES`)
	c := cutter(t, db.URL())
	is := func(sql, want string) {
		t.Helper()
		if got := text(t, db.Pool(), sql); got != want {
			t.Errorf("want %s, got %s: %s", want, got, sql)
		}
		audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
		for _, a := range audits {
			if a.Drift() {
				t.Errorf("audit: %+v", a)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	hour := time.Now().Truncate(time.Hour).Add(-time.Hour)
	rows := func() { // unrounded, the count's value would take one back
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at)
			SELECT 't', meter, value, $1::timestamptz + after
			  FROM (VALUES ('sum', 1 - 4e-21), ('max', 1 - 4e-21), ('count', -4e-21)) v (meter, value),
			       unnest('{10 min, 50 min}'::interval[]) after`, hour)
	}
	const totals = `SELECT string_agg(meter || ' ' || trim_scale(total), ', ' ORDER BY meter, from_at) FROM weir.windows`
	rows()
	partition(t, db, "usage_a", rows)
	cutAll(t, c)
	is(totals, "count 4, max 1, sum 4")

	db.Exec(t, `INSERT INTO weir.edges VALUES ('t', $1, 'period', '{sum,max,count}', '{"sum": "t", "max": "t", "count": "t"}')`,
		hour.Add(30*time.Minute))
	if err := divide.Recount(t.Context(), db.Pool()); err != nil {
		t.Fatal(err)
	}
	is(totals, "count 2, count 2, max 1, max 1, sum 2, sum 2")
	is(`SELECT coalesce(sum(copies), 0)::text FROM weir.equal_usage(
		ARRAY(SELECT hash_record_extended(ROW (tenant_key, meter, 1.0, at, dimensions, key), 0) FROM weir.usage),
		'-infinity', 'infinity', '(,)')`, "8")
	is(`SELECT weir.trim_usage('0')::text`, "2")

	rows()
	cutAll(t, c)
	db.Exec(t, copyCursor)
	if _, err := Adopt(t.Context(), db.Pool(), time.Now(), func(Adoption) bool { return true }); err != nil {
		t.Fatal(err)
	}
	is(`SELECT count(*)::text FROM weir.usage`, "0")
}
