package migrations_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Under a publication of all tables, the runbook's statement moves rows with another server's
// transaction ids, and such rows can be deleted from any partition.
func TestPublishedUsageCanBeDeleted(t *testing.T) {
	runbook, err := os.ReadFile("../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	move := regexp.MustCompile(`WITH moved AS \(DELETE FROM weir.usage_default[^;]*`).Find(runbook)
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE PUBLICATION everything FOR ALL TABLES`)
	db.Exec(t, `SELECT weir.extend_usage()`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, xact)
		SELECT 't', 'm', unnest(ARRAY['999999999999', max(lo)]) FROM weir.usage_partitions`)
	db.Exec(t, string(move))
	db.Exec(t, `DELETE FROM weir.`+one[string](t, db, `SELECT name FROM weir.usage_partitions ORDER BY lo DESC NULLS LAST LIMIT 1`))
	const rows = `SELECT count(*) || ' ' || bool_and(xact < pg_current_xact_id()) FROM weir.usage`
	if got := one[string](t, db, rows); got != "1 true" {
		t.Errorf("want one row with an id of this server, got %s", got)
	}
}
