package migrations_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Whatever would stop a migration is named before the first one runs, and nothing else is.
func TestDependentsAreNamedBeforeTheFirstStep(t *testing.T) {
	pgtest.LongCore(t)
	t.Parallel()
	db := pgtest.AtVersion(t, 2)
	db.Exec(t, `
CREATE VIEW public."it's open" AS SELECT id, exporter FROM weir.deliveries;
CREATE MATERIALIZED VIEW public.above AS SELECT count(*) FROM public."it's open";
CREATE VIEW public.by_key AS SELECT id, tenant_key FROM weir.outbox GROUP BY id;
CREATE TABLE public.lines (item bigint CONSTRAINT item REFERENCES weir.outbox ON DELETE CASCADE,
                           identity bytea CONSTRAINT same REFERENCES weir.outbox (identity)) PARTITION BY HASH (item);
CREATE TABLE public.lines_0 PARTITION OF public.lines FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE TABLE public.archive (whole weir.deliveries);
CREATE POLICY mine ON weir.deliveries USING (exporter = 'stripe');
CREATE FUNCTION public.consumers() RETURNS bigint RETURN (SELECT count(consumer) FROM weir.inbox);
CREATE PUBLICATION reports FOR TABLE weir.deliveries (id, exporter);

CREATE VIEW public.fine_states AS SELECT id, state FROM weir.deliveries;
CREATE VIEW public.fine_items AS SELECT * FROM weir.items;
CREATE VIEW public.fine_outbox AS SELECT * FROM weir.outbox;
CREATE TABLE public.fine_notes (item bigint REFERENCES weir.deliveries);
CREATE INDEX fine_index ON weir.deliveries (source);
CREATE PUBLICATION fine_publication FOR TABLE weir.deliveries`)

	said := fmt.Sprint(migrations.Up(t.Context(), db.URL()))
	if version := one[int64](t, db, `SELECT max(version_id) FROM weir.migrations`); version != 2 || strings.Contains(said, "fine_") {
		t.Fatalf("at version %d: %s", version, said)
	}
	for _, want := range []string{`--table='public."it'\''s open"'`, "table constraint same on public.lines\n", "table column public.archive.whole",
		"policy mine on weir.deliveries", "function public.consumers()", "weir.deliveries in publication reports"} {
		if !strings.Contains(said, want) {
			t.Errorf("no %q in: %s", want, said)
		}
	}
	for line := range strings.Lines(said) {
		if strings.HasSuffix(line, ";\n") {
			db.Exec(t, line)
		}
	}
	db.Exec(t, `
ALTER TABLE public.lines DROP CONSTRAINT same;
DROP TABLE public.archive;
DROP POLICY mine ON weir.deliveries;
DROP FUNCTION public.consumers;
DROP PUBLICATION reports`)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	const want = "FOREIGN KEY (item) REFERENCES weir.deliveries(id) ON DELETE CASCADE"
	if got := one[string](t, db, `SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'public.lines'::regclass`); got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	db.Exec(t, `CREATE VIEW public.later AS SELECT * FROM weir.deliveries`)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Errorf("a view on a migrated table is in no migration's way: %v", err)
	}
}

// The rows that one command wrote to weir.operations become one act.
func TestOldOperationsBecomeActs(t *testing.T) {
	pgtest.LongCore(t)
	t.Parallel()
	db := pgtest.AtVersion(t, 2)
	db.Exec(t, `
INSERT INTO weir.operations (at, actor, action, item_id, from_state, to_state, reason)
VALUES ('2026-01-01 10:00:00Z', 'ann', 'abandon', 1, 'rejected', 'rejected', 'gone'),
       ('2026-01-01 10:00:01Z', 'ann', 'abandon', 2, 'quarantined', 'quarantined', 'gone'),
       ('2026-01-01 10:00:02Z', 'bob', 'reconcile', 3, 'accepted', 'rejected', 'dropped'),
       ('2026-01-02 10:00:00Z', 'bob', 'reconcile', 4, 'accepted', 'rejected', 'dropped')`)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	const want = `1 ann abandon 2 {"rejected": 1, "quarantined": 1} {1,2}
2 bob missing 1 {"rejected": 1} {3}
3 bob missing 1 {"rejected": 1} {4}`
	got := one[string](t, db, `
SELECT coalesce(string_agg(concat_ws(' ', id, actor, action, asked, moved,
                                     ARRAY(SELECT item_id FROM weir.operations WHERE act_id = a.id ORDER BY 1)), E'\n' ORDER BY id), '')
  FROM weir.acts a`)
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
