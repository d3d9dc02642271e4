package ledger

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func arguments(s Selection) pgx.NamedArgs {
	return s.with("", "lane", "stripe").with("", "mode", "test").args
}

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
	db.Exec(t, `VACUUM ANALYZE weir.deliveries, weir.outbox`)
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
	numbered := func(s Selection) string {
		sql, _, err := arguments(s).RewriteQuery(t.Context(), conn, s.sql(), nil)
		must(t, err)
		return sql
	}
	for i, s := range []struct{ sql, types, arguments string }{
		{numbered(Awaiting(hour)), `text, timestamptz`, `'stripe', '-infinity'`},
		{numbered(Awaiting(hour).Until(hour)), `text, timestamptz, timestamptz`, `'stripe', '-infinity', 'tomorrow'`},
		{numbered(Open), `text`, `'stripe'`},
		{numbered(InFlight), `text`, `'stripe'`},
		{numbered(Uncertain), `text`, `'stripe'`},
		{numbered(InDoubt), `text`, `'stripe'`},
		{numbered(Accepted(nil)), `bigint[]`, `'{1000,2000}'`},
		{numbered(ByID(nil)), `bigint[]`, `'{1000,2000}'`},
		{numbered(byIdentity(nil)), `bytea[]`, `'{"\\x01"}'`},
		{confirmedSQL, `text, text, text, text, timestamptz, timestamptz`, `'stripe', 'test', 'm', 'c', 'yesterday', 'now'`},
	} {
		if _, err := conn.Exec(t.Context(), fmt.Sprintf("PREPARE s%d (%s) AS %s", i, s.types, s.sql)); err != nil {
			t.Fatalf("%v: %s", err, s.sql)
		}
		rows, err := conn.Query(t.Context(), fmt.Sprintf("EXPLAIN (ANALYZE, TIMING OFF) EXECUTE s%d (%s)", i, s.arguments), pgx.QueryExecModeSimpleProtocol)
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

// Comparing one invoice doesn't read the items of other customers.
func TestItemsOfACustomerComeFromTheIndex(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT 't', n::text, 'test', '1', jsonb_build_object('customer', 'cus_' || n, 'meter', 'tokens', 'value', '1', 'timestamp', now())
		  FROM generate_series(1, 5000) n`)
	db.Exec(t, `ANALYZE weir.outbox, weir.deliveries`)
	items := OfCustomers([]string{"cus_1"}).Since(time.Now())
	var plan string
	err := db.Pool().QueryRow(t.Context(), `EXPLAIN (FORMAT YAML)`+items.sql(), arguments(items)).Scan(&plan)
	if err != nil || !strings.Contains(plan, "outbox_customer_idx") || strings.Contains(plan, "Seq Scan") {
		t.Errorf("%v\n%s", err, plan)
	}
}
