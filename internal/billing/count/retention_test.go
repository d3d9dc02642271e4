package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// partition makes one for the next transactions, and returns when they have all been used.
func partition(t *testing.T, db *pgtest.DB, name string, fill func()) {
	t.Helper()
	db.Exec(t, `
DO $$
DECLARE lo bigint := pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 20;
BEGIN
    EXECUTE format('CREATE TABLE weir.`+name+` (LIKE weir.usage INCLUDING ALL)');
    EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.`+name+` FOR VALUES FROM (%L) TO (%L)', lo, lo + 1000);
    INSERT INTO weir.usage_partitions (name, lo, hi) VALUES ('`+name+`', lo::text::xid8, (lo + 1000)::text::xid8);
END $$`)
	const burn = `DO $$ BEGIN FOR i IN 1..50 LOOP BEGIN CREATE TEMP TABLE burnt (); RAISE division_by_zero; EXCEPTION WHEN division_by_zero THEN NULL; END; END LOOP; END $$`
	until := func(bound string) {
		for text(t, db.Pool(), `SELECT (pg_snapshot_xmax(pg_current_snapshot()) >= `+bound+`)::text FROM weir.usage_partitions WHERE name = '`+name+`'`) != "true" {
			db.Exec(t, burn)
		}
	}
	until("lo")
	fill()
	until("hi")
}

// A partition goes when it is full, counted and old, and not before; the audit still knows what it carried.
func TestRetention(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	rows := func() {
		insert(t, db, "t api 1.5 2026-03-10T12:10:00Z\n t api 2 2026-03-10T12:10:00Z\n t stray 4 2026-03-10T12:10:00Z")
	}
	trim := func(keep string) (emptied string) {
		t.Helper()
		return text(t, db.Pool(), `SELECT weir.trim_usage($1::text::interval)::text`, keep)
	}
	left := func() string { return text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`) }
	rows() // into the default partition
	partition(t, db, "usage_a", rows)
	if trim("0") != "0" || left() != "6" {
		t.Error("rows went before they were counted")
	}
	cutAll(t, c)
	if trim("1 hour") != "0" || left() != "6" {
		t.Error("rows went before their time")
	}
	reader, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := reader.Exec(t.Context(), `SELECT FROM weir.usage`); err != nil {
		t.Fatal(err)
	}
	if trim("0") != "0" || left() != "6" {
		t.Error("rows went while somebody read them")
	}
	if err := reader.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	if trim("0") != "2" || left() != "0" {
		t.Error("the rows are still there")
	}
	trim("0")
	if got := text(t, db.Pool(), `SELECT (to_regclass('weir.usage_a') IS NULL)::text`); got != "true" {
		t.Error("the empty partition is still there")
	}
	rows()
	cutAll(t, c)
	audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(audits) != 2 || audits[0].Drift() || audits[1].Drift() || audits[0].Rows != 6 || audits[0].Value != "10.5" {
		t.Errorf("got %+v, %v", audits, err)
	}
}

// A partition whose rows weren't all counted stays until they agree, and somebody is told. The others go.
func TestRetentionProvesFirst(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := &Counter{Cutter: *cutter(t, db.URL()), Keep: time.Millisecond}
	full(t, db, "usage_a", 1)
	full(t, db, "usage_b", 1)
	db.Exec(t, `INSERT INTO weir.usage_a (tenant_key, meter, xact) SELECT 'forged', meter, xact FROM weir.usage_a`) // as only the owner can
	trimmed := func(drift bool, left string) {
		t.Helper()
		c.trim(t.Context(), time.Millisecond)
		if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`); got != left || c.Status().Drift != drift {
			t.Errorf("want %s rows left and drift %t, got %s and %t", left, drift, got, c.Status().Drift)
		}
	}
	trimmed(true, "2")
	db.Exec(t, `DELETE FROM weir.usage_a WHERE tenant_key = 'forged'`)
	trimmed(true, "1")
	db.Exec(t, `UPDATE weir.usage_partitions SET drift_at = drift_at - interval '1 hour'`)
	trimmed(false, "0")
}

// The default partition takes rows at any time. None goes that isn't counted, whether or not trim_usage can see it.
func TestDefaultPartitionKeepsUncountedRows(t *testing.T) {
	pgtest.LongCore(t)
	const (
		row  = `INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'api')`
		trim = `SELECT weir.trim_usage('0')`
	)
	for name, steps := range map[string][3]string{ // of one session, of another, and of the first again
		"committed":          {row, trim, `SELECT`},
		"open":               {`BEGIN; ` + row, trim, `COMMIT`},
		"after the snapshot": {`BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT`, row, trim + `; COMMIT`},
		"behind the cursor": {`INSERT INTO weir.usage SELECT * FROM weir.usage`,
			`DO $$ BEGIN PERFORM weir.trim_usage('0'); ASSERT (SELECT drift IS NOT NULL FROM weir.usage_partitions), 'no drift was reported'; END $$`, `SELECT`},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, api)
			db.Exec(t, row)
			cutAll(t, cutter(t, db.URL()))
			// The row is counted, whatever other transactions ran during the cut.
			db.Exec(t, `UPDATE weir.cursors SET snapshot = format('%1$s:%1$s:', pg_snapshot_xmax(snapshot))::pg_snapshot`)
			pgtest.Eventually(t, time.Minute, func() bool {
				return text(t, db.Pool(), `SELECT (xact < pg_snapshot_xmin(pg_current_snapshot()))::text FROM weir.usage`) == "true"
			})
			session, err := db.Pool().Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer session.Release()
			_, first := session.Exec(t.Context(), steps[0])
			db.Exec(t, steps[1])
			_, last := session.Exec(t.Context(), steps[2])
			if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`); got != "2" || first != nil || last != nil {
				t.Errorf("want both rows there, got %s, %v, %v", got, first, last)
			}
		})
	}
}

// A window goes when it is old, and its items are settled. The audit still adds up, and late usage begins a new one.
func TestWindowsRetention(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace, exporter) VALUES ('api', 'sum', 'test', '0', 'other'), ('users', 'unique', 'test', '0', 'other')`)
	c := cutter(t, db.URL())
	ago := func(days int) string {
		return text(t, db.Pool(), `SELECT to_char((date_trunc('month', now() AT TIME ZONE 'UTC') - $1 * interval '1 day'), 'YYYY-MM-DD"T"HH24:MI:SS"Z"')`, days)
	}
	insert(t, db, "old api 1.5 "+ago(80)+"\n held api 2 "+ago(80)+"\n new api 4 "+ago(1)+"\n old users 1 "+ago(80)+" {} ada")
	cutAll(t, c)
	db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at > now()`)
	cutAll(t, c)
	trimmed := func(keep, want, left string) {
		t.Helper()
		if got := text(t, db.Pool(), `SELECT weir.trim_windows($1::text::interval)::text`, keep); got != want {
			t.Errorf("keep %s: want %s windows removed, got %s", keep, want, got)
		}
		if got := text(t, db.Pool(), `SELECT string_agg(tenant_key, ' ' ORDER BY tenant_key) FROM weir.windows`); got != left {
			t.Errorf("keep %s: want those of %s left, got %s", keep, left, got)
		}
	}
	trimmed("0", "0", "held new old old") // no item is settled
	store := machine.NewStore(relaytest.Pool(t, db), machine.DefaultPolicy())
	items, err := store.Sweep(t.Context(), machine.Claimer{Exporter: "other", Owner: "test"}, 0, 10)
	if err != nil || len(items) != 4 {
		t.Fatalf("claimed %d, %v", len(items), err)
	}
	for _, it := range items {
		if it.TenantKey == "held" {
			_, err = store.Doubt(t.Context(), []machine.Failure{{Ref: it.Ref(), Code: "timeout"}})
		} else {
			_, err = store.Accept(t.Context(), []machine.Acceptance{{Ref: it.Ref()}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	trimmed("400 days", "0", "held new old old")
	trimmed("0", "2", "held new") // the new one is younger than 36 days
	if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.seen`); got != "0" {
		t.Errorf("%s keys are left", got)
	}
	audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(audits) != 2 || audits[0].Drift() || audits[1].Drift() || audits[0].Total != "7.5" || audits[0].Emitted != "7.5" {
		t.Errorf("got %+v, %v", audits, err)
	}
}

// Producers wait while Postgres reads the default partition, which has all rows from before the first relay.
func TestPartitionsAreMadeWithOneScan(t *testing.T) {
	db := pgtest.Migrated(t)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	const scans = `pg_stat_get_xact_numscans('weir.usage_default'::regclass)`
	var before, made, after int
	err := db.Pool().QueryRow(t.Context(), `SELECT `+scans+`, weir.extend_usage(), `+scans).Scan(&before, &made, &after)
	if err != nil || made != 24 || after-before != 1 {
		t.Errorf("%d partitions took %d scans, %v", made, after-before, err)
	}
}

// A week passes between a partition's proof and its end. What has changed in it meanwhile doesn't go with it.
func TestPartitionIsProvedAgainBeforeItGoes(t *testing.T) {
	pgtest.LongCore(t)
	for name, test := range map[string]struct{ change, want string }{
		"unchanged": {`SELECT`, "0 f"},
		"copied":    {`INSERT INTO weir.usage SELECT * FROM weir.usage WHERE value = 1`, "4 t"},
		"deleted":   {`DELETE FROM weir.usage_a WHERE value = 1`, "2 t"},
		"updated":   {`UPDATE weir.usage_a SET value = 9 WHERE value = 1`, "3 t"},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			full(t, db, "usage_a", 3)
			const compared = `SELECT xmin::text FROM weir.usage_partitions WHERE newest IS NOT NULL`
			db.Exec(t, `SELECT weir.trim_usage('1000 years')`)
			first := text(t, db.Pool(), compared)
			db.Exec(t, `SELECT weir.trim_usage('1000 years')`)
			if text(t, db.Pool(), compared) != first {
				t.Error("it was read again before its time")
			}
			db.Exec(t, test.change)
			db.Exec(t, `SELECT weir.trim_usage('7 days')`)
			got := text(t, db.Pool(), `SELECT concat((SELECT count(*) FROM weir.usage), ' ', count(drift) > 0) FROM weir.usage_partitions`)
			if got != test.want {
				t.Errorf("rows left, and drift: want %s, got %s", test.want, got)
			}
		})
	}
}

// While a dump keeps old partitions from going, retention comes to an end all the same. Their proofs don't hold later.
func TestKeptPartitionsAreReadOnceARound(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	full(t, db, "usage_a", 1000)
	full(t, db, "usage_b", 1000)
	db.Exec(t, `DO $$ BEGIN EXECUTE replace(pg_get_functiondef('weir.trim_usage'::regproc), '16384', '2'); END $$`)
	step := func() (done bool) {
		return text(t, db.Pool(), `SELECT (weir.trim_usage('0') IS NOT NULL)::text`) == "true"
	}
	release := hold(t, db, `SELECT FROM weir.usage`)
	pgtest.Eventually(t, time.Minute, step)
	pgtest.Eventually(t, time.Minute, func() bool {
		step()
		return text(t, db.Pool(), `SELECT count(newest)::text FROM weir.usage_partitions`) == "1"
	})
	release() // usage_a is proved, and usage_b is being read
	db.Exec(t, `INSERT INTO weir.usage SELECT * FROM weir.usage_a LIMIT 1`)
	pgtest.Eventually(t, time.Minute, step)
	if got := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`); got != "1001" {
		t.Errorf("want the rows of usage_a left, got %s", got)
	}
}

// A partition is emptied first, and dropped later. Rows that its owner has put back meanwhile don't go with it.
func TestEmptiedPartitionKeepsNewRows(t *testing.T) {
	db := pgtest.Migrated(t)
	full(t, db, "usage_a", 1)
	db.Exec(t, `CREATE TABLE public.saved AS TABLE weir.usage; SELECT weir.trim_usage('0'); INSERT INTO weir.usage TABLE public.saved`)
	c := &Counter{Cutter: *cutter(t, db.URL()), Keep: time.Hour}
	if c.trim(t.Context(), time.Millisecond); !c.Status().Drift {
		t.Error("no drift is reported")
	}
	db.Exec(t, `DELETE FROM weir.usage_a`)
	c.trim(t.Context(), time.Millisecond)
	if gone := text(t, db.Pool(), `SELECT (to_regclass('weir.usage_a') IS NULL)::text`); gone != "true" || c.Status().Drift {
		t.Errorf("without the rows: dropped %s, drift %t", gone, c.Status().Drift)
	}
}
