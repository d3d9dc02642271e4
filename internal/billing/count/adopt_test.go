package count

import (
	"errors"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// After a dump each row is counted once: those that the original counted before, others here.
func TestAdopt(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	cutAll(t, c)
	if _, err := Adopt(t.Context(), db.Pool(), time.Now(), func(Adoption) bool { return true }); err == nil {
		t.Error("it adopts usage that was counted here")
	}

	// What a dump brings along: ids of another server, of which some will be drawn here, and the windows of what was
	// counted.
	db.Exec(t, `SELECT weir.extend_usage()`)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, xact, inserted_at)
		SELECT 't', 'api', v, '2026-03-10T12:10:00Z', (pg_snapshot_xmax(pg_current_snapshot())::text::bigint + id)::text::xid8, now() - interval '1 day'
		  FROM (VALUES (2, 0), (4, 1000000), (8, 5), (16, 2000000)) r (v, id)`)
	db.Exec(t, `UPDATE weir.windows SET rows = rows + 2, value = value + 6, total = total + 6`)
	db.Exec(t, `UPDATE weir.usage_partitions SET rows = rows + 2 WHERE lo IS NULL`)
	db.Exec(t, copyCursor)
	db.Exec(t, `UPDATE weir.cursors SET rows = 3,
		snapshot = (SELECT format('%s:%s:%s', min(x), max(x) + 1, min(x))
		              FROM (SELECT xact::text::bigint AS x FROM weir.usage WHERE value IN (8, 4)) u)::pg_snapshot`) // 8 was running, 16 came later
	copied := time.Now().Add(-time.Hour)
	insert(t, db, "t api 32 2026-03-10T12:10:00Z") // written here
	var other *store.CopiedError
	if _, err := c.Cut(t.Context()); !errors.As(err, &other) {
		t.Fatalf("want a CopiedError, got %v", err)
	}
	db.Exec(t, `UPDATE weir.usage_default SET inserted_at = now() - interval '1 day' WHERE value = 1`)

	preview, err := Adopt(t.Context(), db.Pool(), copied, func(Adoption) bool { return false })
	if want := (Adoption{3, 2, 1, 3}); err != nil || preview != want {
		t.Fatalf("want %+v, got %+v, %v", want, preview, err)
	}
	if n := text(t, db.Pool(), `SELECT count(*)::text FROM weir.usage`); n != "6" {
		t.Errorf("the preview has left %s rows", n)
	}
	if _, err := Adopt(t.Context(), db.Pool(), copied, func(Adoption) bool { return true }); err != nil {
		t.Fatal(err)
	}
	cutAll(t, c)
	db.Exec(t, `SELECT weir.extend_usage()`)
	insert(t, db, "t api 64 2026-03-10T12:10:00Z")
	cutAll(t, c)
	if got := text(t, db.Pool(), `SELECT total::text FROM weir.windows`); got != "127" {
		t.Errorf("want each row counted once, 127 in all, got %s", got)
	}
	audits, err := report.ReadAudit(t.Context(), relaytest.Pool(t, db))
	if err != nil || len(audits) != 1 || audits[0].Drift() || audits[0].Rows != 7 {
		t.Errorf("got %+v, %v", audits, err)
	}
}
