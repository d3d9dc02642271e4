package migrations_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// How text sorts changes with the system's libraries, under an index that was built before. By its bytes it
// sorts the same for ever.
func TestTextInIndexesSortsByItsBytes(t *testing.T) {
	db := pgtest.Migrated(t)
	// Expressions too: the collation is the index's own for each of its columns.
	rows, err := db.Pool().Query(t.Context(), `
SELECT DISTINCT format('%s: %s is COLLATE %s', i.indexrelid::regclass, pg_get_indexdef(i.indexrelid, k.n::int, true), k.sorted::oid::regcollation)
  FROM pg_index i
  JOIN pg_class c ON c.oid = i.indrelid AND c.relnamespace = 'weir'::regnamespace
 CROSS JOIN LATERAL unnest(i.indcollation::oid[]) WITH ORDINALITY k (sorted, n)
 WHERE k.sorted NOT IN (0, '"C"'::regcollation)
 UNION ALL
SELECT format('%s.%s is in an index, and COLLATE %s', a.attrelid::regclass, a.attname, a.attcollation::regcollation)
  FROM pg_attribute a
  JOIN pg_class c ON c.oid = a.attrelid AND c.relnamespace = 'weir'::regnamespace AND c.relkind IN ('r', 'p')
 WHERE a.attcollation NOT IN (0, '"C"'::regcollation)
   AND EXISTS (SELECT FROM pg_index i WHERE i.indrelid = a.attrelid AND a.attnum = ANY (i.indkey))`)
	if err != nil {
		t.Fatal(err)
	}
	wrong, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range wrong {
		t.Errorf("%s: give the column COLLATE \"C\"", w)
	}
	if n := one[int](t, db, `SELECT count(*) FROM pg_attribute WHERE attrelid = 'weir.deliveries'::regclass AND attcollation = '"C"'::regcollation`); n < 3 {
		t.Errorf("want exporter, source and order_key to be COLLATE \"C\", got %d columns", n)
	}
}

// The tables of a database that is in use are neither rewritten nor locked for long: the migration changes the
// catalog, and builds its indexes beside the work.
func TestCollationOfFilledTables(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.AtVersion(t, 6)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, order_key)
		SELECT 't', g::text, 'test', '1', '{}', 'k' || g FROM generate_series(1, 100) g`)
	db.Exec(t, `INSERT INTO weir.inbox (consumer, message_id) SELECT 'c', g::text FROM generate_series(1, 100) g`)
	db.Exec(t, `CREATE VIEW public.mine AS SELECT id, exporter, state FROM weir.items`)
	db.Exec(t, `GRANT SELECT ON weir.items TO pg_monitor`)
	const files = `SELECT string_agg(pg_relation_filenode(c)::text, ' ') FROM unnest('{weir.outbox,weir.deliveries,weir.inbox}'::regclass[]) c`
	before := one[string](t, db, files)
	if err := migrations.Up(t.Context(), pgtest.Pooled(t, db.URL())); err != nil {
		t.Fatal(err)
	}
	if after := one[string](t, db, files); after != before {
		t.Errorf("tables were written anew: files %s became %s", before, after)
	}
	if n := one[int](t, db, `SELECT count(*) FROM public.mine WHERE exporter = 'stripe'`); n != 100 {
		t.Errorf("want 100 items in a view over weir.items, got %d", n)
	}
	if !one[bool](t, db, `SELECT has_table_privilege('pg_monitor', 'weir.items', 'SELECT')`) {
		t.Error("the privileges on weir.items are gone")
	}
	if pg := refusal(t, db, `UPDATE weir.deliveries SET exporter = 'other'`); pg == nil || pg.Code != "23001" {
		t.Errorf("want impossible transitions to be refused as before, got %v", pg)
	}
	if pg := refusal(t, db, `INSERT INTO weir.inbox (consumer, message_id) VALUES ('c', '7')`); pg == nil || pg.ConstraintName != "inbox_pkey" {
		t.Errorf("want the inbox to know its messages, got %v", pg)
	}
	if left := one[int](t, db, `SELECT count(*) FROM pg_class WHERE relname IN ('deliveries_bridge_idx', 'inbox_key')`); left != 0 {
		t.Errorf("%d indexes of the migration are left", left)
	}
}

// Rows may be older than the checks that refuse what can't be read. The migration fixes them: each would cost the
// others of its claim, or of its list.
func TestRowsOlderThanTheirChecks(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.AtVersion(t, 3)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, traceparent)
		SELECT 't', g::text, 'test', '1', '{}', CASE g WHEN 1 THEN repeat('x', 100000) WHEN 2 THEN E'a\nb' ELSE 'fine' END FROM generate_series(1, 5) g`)
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	db.Exec(t, `UPDATE weir.deliveries SET next_attempt_at = '-infinity' WHERE id = 3`)
	db.Exec(t, `UPDATE weir.deliveries SET next_attempt_at = 'infinity' WHERE id = 4`)
	db.Exec(t, `UPDATE weir.deliveries SET next_attempt_at = '0044-03-15 BC', first_attempt_at = '20000-01-01' WHERE id = 5`)
	db.Exec(t, `ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
	if err := migrations.Up(t.Context(), pgtest.Pooled(t, db.URL())); err != nil {
		t.Fatal(err)
	}
	got := one[string](t, db, `SELECT string_agg(format('%s %s %s', i.id, i.next_attempt_at <= now(), coalesce(i.traceparent, 'none')), ', ' ORDER BY id) FROM weir.items i`)
	if want := "1 t none, 2 t none, 3 t fine, 4 f fine, 5 t fine"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
	if left := one[string](t, db, `SELECT coalesce(string_agg(conname, ' '), '') FROM pg_constraint WHERE NOT convalidated AND conrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass)`); left != "" {
		t.Errorf("nobody knows whether rows keep to %s", left)
	}
}
