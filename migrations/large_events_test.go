package migrations_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// The previous release could neither bill a large event that waits, nor tell it from one that is decided.
func TestRollbackWaitsForDecisionsAboutLargeEvents(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `
		INSERT INTO weir.meters (meter, aggregate, mode, max_value) VALUES ('tokens', 'sum', 'test', 100);
		SELECT weir.hold_large_events('usage', json_agg(e))
		  FROM (SELECT 't' AS tenant_key, 'tokens' AS meter, unnest('{500,900}'::int[]) AS value, now() AS at, '{}'::jsonb AS dimensions) e`)
	if err := migrations.Down(t.Context(), db.URL()); err == nil || !strings.Contains(err.Error(), "--why max_value") {
		t.Fatalf("want a refusal that names the command, got %v", err)
	}

	db.Exec(t, `SELECT weir.settle_rows(ARRAY[id], bill => value = 500) FROM (TABLE weir.large_events ORDER BY id) e`)
	if err := migrations.Down(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	const leftSQL = `
SELECT concat_ws(' ', (SELECT sum(value) FROM weir.strays), (SELECT sum(value) FROM weir.written_off_strays),
                 (SELECT sum(value) FROM weir.past_windows), (SELECT count(*) FROM weir.waiting_usage))`
	if got, want := one[string](t, db, leftSQL), "500 900 900 0"; got != want {
		t.Errorf("to bill, written off, audited and waiting: got %s, want %s", got, want)
	}
}
