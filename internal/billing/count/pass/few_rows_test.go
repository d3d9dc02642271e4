package pass

import (
	"context"
	"maps"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

const earlyMeter = `
INSERT INTO weir.meters (meter, aggregate, mode, every, early_every) VALUES ('early', 'sum', 'test', '1 minute', '1 second')`

// onOneConnection returns a Cutter, and a function that says how many of its folds have used a plan that is kept.
func onOneConnection(t *testing.T, db *pgtest.DB) (c *Cutter, keptFolds func() int) {
	t.Helper()
	config, err := pgx.ParseConfig(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(config.RuntimeParams, machine.SessionParameters())
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return &Cutter{DB: conn}, func() (n int) {
		const sql = `SELECT coalesce(sum(generic_plans), 0) FROM pg_prepared_statements WHERE statement LIKE '-- Adds rows of usage%'`
		if err := conn.QueryRow(t.Context(), sql).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
}

// A copy changes no digit, character or order, for any kind of meter, also where rows are read again.
func TestCopiedRowsMakeTheSameWindows(t *testing.T) {
	const windowsSQL = `
SELECT string_agg(line, E'\n' ORDER BY line)
  FROM (SELECT concat_ws(' ', tenant_key, meter, from_at, to_at, dimensions, rows, value, total, first_at, last_at) FROM weir.windows
         UNION ALL
        SELECT concat_ws(' ', tenant_key, meter, from_at, dimensions, key, rows, value, last) FROM weir.strays) all_rows (line)`
	count := func(further string) (windows string, kept int) {
		db := pgtest.Migrated(t)
		db.Exec(t, everyAggregate+";"+further)
		db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('a', '2026-03-10T12:10:02Z')`)
		db.Exec(t, `
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
SELECT tenant, meter, value, '2026-03-10T12:10:00.000001Z'::timestamptz + second * interval '1 second',
       jsonb_build_object('r', tenant || 'ü'), value || '\"'
  FROM unnest(ARRAY['a', 'O''Neil"\%']) tenant, unnest('{sum,count,last,max,unique,unknown}'::text[]) meter,
       (VALUES (1234.56789012345678901234, 1), (0.10, 3), (7, 3), (2, 3)) used (value, second)`)
		c, keptFolds := onOneConnection(t, db)
		cutAll(t, c)
		return text(t, db.Pool(), windowsSQL), keptFolds()
	}
	want, planned := count("SELECT")
	got, kept := count(earlyMeter)
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if planned != 0 || kept != 1 {
		t.Errorf("kept plans have folded %d times without an early meter, and %d times with one", planned, kept)
	}
}

// The kept plan names no partition, so it waits for none that retention has locked. Many rows aren't copied.
func TestKeptPlanLeavesPartitionsAlone(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, earlyMeter)
	db.Exec(t, `
DO $$ BEGIN
    FOR i IN 1..300 LOOP
        EXECUTE format('CREATE TABLE weir.usage_far_%s PARTITION OF weir.usage FOR VALUES FROM (%L) TO (%L)',
                       i, 4000000000 + i, 4000000001 + i);
    END LOOP;
END $$`)
	db.Exec(t, rowsOf("t", "early", 1))
	cutAll(t, cutter(t, db.URL())) // the first window names the database after its oldest row
	hold(t, db, `LOCK TABLE weir.usage_far_1, weir.usage_far_300`)
	c, keptFolds := onOneConnection(t, db)
	for _, step := range []struct{ rows, kept int }{{1, 1}, {fewRows, 2}, {fewRows + 1, 2}, {1, 2}, {1, 3}} {
		db.Exec(t, rowsOf("t", "early", step.rows))
		if done, err := c.Cut(t.Context()); err != nil || done.Rows != int64(step.rows) {
			t.Fatalf("counted %d of %d rows: %v", done.Rows, step.rows, err)
		}
		if kept := keptFolds(); kept != step.kept {
			t.Errorf("after %d rows, a kept plan has folded %d times, want %d", step.rows, kept, step.kept)
		}
	}
}
