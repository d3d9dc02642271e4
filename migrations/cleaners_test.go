package migrations_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Whichever of weir's tables a test's cleaner empties first, a refusal says what to do in a test.
func TestCleanersGetATrueHint(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `SELECT weir.record_usage('t', 'm', 1, 'e'), weir.enqueue('t', 'r', 'test', '1', '{}', exporter => 'events')`)
	tables := one[[]string](t, db, `SELECT array_agg('weir.' || tablename) FROM pg_tables WHERE schemaname = 'weir'`)
	statements := []string{`TRUNCATE ` + strings.Join(tables, ", ") + ` RESTART IDENTITY CASCADE`}
	for _, table := range tables {
		statements = append(statements, `DELETE FROM `+table, `TRUNCATE `+table+` CASCADE`)
	}
	refused := 0
	for _, sql := range statements {
		pg := refusal(t, db, sql)
		if pg == nil {
			continue
		}
		refused++
		if !strings.HasPrefix(pg.Hint, "To clean a test database, leave the schema weir out, and run weir test reset.") {
			t.Errorf("%.60s: %v, with the hint %q", sql, pg, pg.Hint)
		}
	}
	if refused < 5 {
		t.Errorf("only %d statements were refused", refused)
	}
	if pg := refusal(t, db, `UPDATE weir.usage SET value = 0`); pg == nil || pg.Hint != "Correct usage with a row that has a negative value." {
		t.Errorf("an UPDATE gives %#v", pg)
	}
}
