package migrations_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Default privileges are meant for the application's own tables. They give nobody anything on weir's, also not on
// partitions that are made later.
func TestDefaultPrivilegesGiveNothing(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.New(t)
	app := role(t, db, `ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO %[1]s; ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO %[1]s; ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO %[1]s`)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `SELECT weir.extend_usage()`)
	if n := one[int](t, db, `SELECT count(*) FROM pg_class WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'p', 'v') AND has_table_privilege($1::text::regrole, oid, 'INSERT, UPDATE, DELETE, TRUNCATE')`, app); n != 0 {
		t.Errorf("%s may write to %d tables", app, n)
	}
	db.Exec(t, `GRANT UPDATE ON weir.windows TO `+app)
	excess, err := migrations.Excess(t.Context(), db.Pool())
	if err != nil || len(excess) != 1 || excess[0].Object != "table windows" || !strings.Contains(app, excess[0].Role) || excess[0].May[0] != "UPDATE" {
		t.Errorf("want UPDATE on windows named, got %+v, %v", excess, err)
	}
}

// weir.trim_usage() runs with the owner's rights: it touches no table but the partitions of weir.usage, whatever the
// relay's role has written down.
func TestTrimTouchesOnlyPartitions(t *testing.T) {
	db := pgtest.Migrated(t)
	relay := asDocumented(t, db)["weir_relay"]
	db.Exec(t, `GRANT UPDATE ON weir.usage_partitions TO `+relay) // as it was before
	db.Exec(t, `INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason) VALUES ('ada', 'abandon', 1, 'pending', 'rejected', 'evidence')`)
	db.Exec(t, `SELECT weir.extend_usage()`)
	if pg := as(t, db, relay, `
UPDATE weir.cursors SET snapshot = pg_current_snapshot();
UPDATE weir.usage_partitions SET name = 'operations', lo = '1', hi = '2', newest = '2001-01-01', meters = '{}' WHERE name = (SELECT min(name) FROM weir.usage_partitions WHERE hi IS NOT NULL);
UPDATE weir.usage_partitions SET name = 'customers', lo = '1', hi = '2', newest = '2001-01-01', meters = '{}', emptied_at = now() WHERE name = (SELECT max(name) FROM weir.usage_partitions WHERE hi IS NOT NULL);
SELECT weir.trim_usage('1 hour');
DO $$ BEGIN
    IF to_regclass('weir.customers') IS NULL OR NOT EXISTS (SELECT FROM weir.operations) THEN
        RAISE EXCEPTION 'tables are gone';
    END IF;
END $$`); pg != nil {
		t.Error(pg)
	}
}
