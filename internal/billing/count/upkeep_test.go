package count

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// full makes a partition with the values 1 to n, and returns when it is counted and nobody can write to it any more.
func full(t *testing.T, db *pgtest.DB, name string, n int) {
	t.Helper()
	partition(t, db, name, func() {
		db.Exec(t, `ALTER TABLE weir.`+name+` SET (autovacuum_enabled = off)`) // its lock would keep the partition
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, inserted_at)
			SELECT 't', (ARRAY['api', 'stray'])[1 + i % 2], i, timestamptz '2020-01-01Z' - i * interval '1 second' FROM generate_series(1, $1) i`, n)
	})
	c := cutter(t, db.URL())
	pgtest.Eventually(t, time.Minute, func() bool {
		cutAll(t, c)
		return text(t, db.Pool(), `SELECT (hi <= pg_snapshot_xmin(snapshot))::text FROM weir.cursors, weir.usage_partitions WHERE name = $1`, name) == "true"
	})
}

// A partition is proved a few pages at a time, also if its rows move in between, and stays until the last of them.
func TestProofInSteps(t *testing.T) {
	pgtest.Long(t)
	for name, between := range map[string]string{
		"undisturbed": `SELECT`,
		"rewritten":   `CREATE INDEX falling ON weir.usage_a (value DESC); CLUSTER weir.usage_a USING falling`,
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			full(t, db, "usage_a", 1000)
			const read = `pg_stat_get_xact_tuples_returned('weir.usage_a'::regclass)`
			steps := 0
			for more := true; more && steps < 100; steps++ {
				var before, after int
				err := db.Pool().QueryRow(t.Context(), `SELECT `+read+`, weir.prove_usage(hi, 2), `+read+`
					FROM weir.usage_partitions WHERE name = 'usage_a' AND newest IS NULL`).Scan(&before, &more, &after)
				if err != nil || after-before > 250 {
					t.Fatalf("step %d has read %d rows: %v", steps, after-before, err)
				}
				if steps == 1 {
					db.Exec(t, between)
				}
			}
			const want = `{"api": {"rows": 500, "value": 250500}, "stray": {"rows": 500, "value": 250000}} 2019-12-31 23:59:59`
			got := text(t, db.Pool(), `SELECT concat_ws(' ', meters, newest AT TIME ZONE 'UTC', proof, drift) FROM weir.usage_partitions WHERE name = 'usage_a'`)
			if got != want || steps < 5 {
				t.Errorf("after %d steps: want %s, got %s", steps, want, got)
			}
		})
	}
}

// A relay goes on until a partition is read that takes several steps.
func TestLargePartitionGoes(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	full(t, db, "usage_a", 1000)
	db.Exec(t, `DO $$ BEGIN EXECUTE replace(pg_get_functiondef('weir.trim_usage'::regproc), '16384', '2'); END $$`)
	if got := text(t, db.Pool(), `SELECT (weir.trim_usage('0') IS NULL)::text`); got != "true" {
		t.Fatal("one step was enough")
	}
	c := &Counter{Cutter: *cutter(t, db.URL()), Keep: time.Hour}
	err := c.Once(t.Context())
	if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`); got != "0" || err != nil {
		t.Errorf("%s rows are left: %v", got, err)
	}
}

// Usage is counted however long it takes to remove old rows.
func TestCutsGoOnBesideRetention(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE OR REPLACE FUNCTION weir.trim_usage(keep interval) RETURNS integer LANGUAGE sql AS 'SELECT 0 FROM pg_advisory_xact_lock(1)'`)
	release := hold(t, db, `SELECT pg_advisory_xact_lock(1)`)
	c := &Counter{Cutter: *cutter(t, db.URL()), Interval: 10 * time.Millisecond, Keep: time.Hour}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	defer func() { release(); stop(); <-done }()
	pgtest.Eventually(t, time.Minute, func() bool {
		return text(t, db.Pool(), `SELECT count(*)::text FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'`) == "1"
	})
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	pgtest.Eventually(t, time.Minute, func() bool { return c.Status().Rows == 1 })
}

// In a copy, new rows may have the ids of a partition that the original has proved.
func TestCopyIsNotTrimmed(t *testing.T) {
	db := pgtest.Migrated(t)
	full(t, db, "usage_a", 1)
	db.Exec(t, copyCursor)
	db.Exec(t, `SELECT weir.trim_usage('0')`)
	if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`); got != "1" {
		t.Error("rows went by the ids of another server")
	}
}

// A surge of transactions uses up a day's partitions in minutes. New ones come when half are left, and not before.
func TestPartitionsKeepAhead(t *testing.T) {
	db := pgtest.Migrated(t)
	c := &Counter{Cutter: *cutter(t, db.URL())}
	c.count(t.Context(), 0)
	for _, step := range []struct{ left, want string }{{"13", "false"}, {"11", "true"}} {
		db.Exec(t, `DO $$ DECLARE part text; BEGIN
			FOR part IN SELECT name FROM weir.usage_partitions WHERE lo IS NOT NULL ORDER BY lo OFFSET `+step.left+` LOOP
				EXECUTE 'DROP TABLE weir.' || part;
				DELETE FROM weir.usage_partitions WHERE name = part;
			END LOOP; END $$`)
		c.extended = c.extended.Add(-10 * time.Second)
		insert(t, db, "t api 1 2026-03-10T12:10:00Z")
		c.count(t.Context(), 0)
		if got := text(t, db.Pool(), `SELECT (count(lo) >= 24)::text FROM weir.usage_partitions`); got != step.want {
			t.Errorf("with %s partitions left: want more made %s, got %s", step.left, step.want, got)
		}
	}
}

// A panic has to end the process. If it waited for retention, nothing would be counted, and nobody told.
func TestPanicLeavesRun(t *testing.T) {
	c := &Counter{Position: func() uint64 { panic("a bug") }}
	left := make(chan any, 1)
	go func() {
		defer func() { left <- recover() }()
		c.Run(t.Context())
	}()
	pgtest.Eventually(t, time.Minute, func() bool { return len(left) == 1 })
}

// A scheduled job whose attached table is broken says so, and still bills and removes the other usage.
func TestOnceGoesOnBesideABrokenSource(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('late', 'sum', 'test')`)
	full(t, db, "usage_a", 1)
	db.Exec(t, `INSERT INTO weir.cursors (source, history, since) SELECT 'gone', history, snapshot FROM weir.cursors`)
	insert(t, db, "t late 7 2026-03-10T12:10:00Z")
	c := &Counter{Cutter: *cutter(t, db.URL()), Keep: time.Hour}
	if err := c.Once(t.Context()); err == nil || !strings.Contains(err.Error(), "weir.source_gone") {
		t.Errorf("got %v", err)
	}
	if billed, left := text(t, db.Pool(), billedSQL), text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage_a`); billed != "t 7" || left != "0" {
		t.Errorf("%q is billed, and %s old rows are left", billed, left)
	}
}
