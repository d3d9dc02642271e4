package pass

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Before each cut the counter looks for the first row that isn't counted. It must not read the others.
func TestLookReadsOneRow(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) SELECT 'acme', 'tokens' FROM generate_series(1, 1000)`)
	db.Exec(t, `ANALYZE weir.usage`)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context()) //nolint:errcheck // it only reads
	if _, err := tx.Exec(t.Context(), fmt.Sprintf(store.BeginSQL, store.Relation(store.Own))); err != nil {
		t.Fatal(err)
	}
	rows, err := tx.Query(t.Context(), "EXPLAIN (ANALYZE, COSTS off, TIMING off) "+fmt.Sprintf(store.Aside{}.In(lookSQL), 3, 1<<40, among(nil), 3, 3, store.Relation(store.Own), store.Own), pgx.QueryExecModeSimpleProtocol, "{}")
	if err != nil {
		t.Fatal(err)
	}
	plan, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	if text := strings.Join(plan, "\n"); strings.Contains(text, "Sort") || strings.Contains(text, "rows=1000") {
		t.Errorf("it reads them all:\n%s", text)
	}
}

// A relay reads the progress every minute, and counts nothing meanwhile.
func TestProgressReadsNoCountedRows(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) SELECT 't', 'm' FROM generate_series(1, 20000); ANALYZE weir.usage`)
	cutAll(t, cutter(t, db.URL()))
	tx, err := cutter(t, db.URL()).DB.BeginTx(t.Context(), pgx.TxOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if p, err := report.ReadProgress(t.Context(), tx); err != nil || p.Sources[0].Uncounted {
		t.Fatalf("got %+v, %v", p, err)
	}
	var read int
	err = tx.QueryRow(t.Context(), `SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relname LIKE 'usage_default%'`).Scan(&read)
	if err != nil || read > 1000 {
		t.Errorf("it has read %d rows, %v", read, err)
	}
}

// A cut that went to other partitions would get slower with each, and wait for those that retention locks.
func TestCutLeavesOtherPartitionsAlone(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE weir.usage_far PARTITION OF weir.usage FOR VALUES FROM ('4000000000') TO ('4000001000')`)
	c := cutter(t, db.URL())
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	cutAll(t, c)
	hold(t, db, `LOCK TABLE weir.usage_far`)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	if done, err := c.Cut(t.Context()); err != nil || done.Rows != 1 {
		t.Errorf("got %+v, %v", done, err)
	}
}

// within begins savepoints instead of transactions.
type within struct{ tx pgx.Tx }

func (w within) BeginTx(ctx context.Context, _ pgx.TxOptions) (pgx.Tx, error) { return w.tx.Begin(ctx) }

// An import may stay open for an hour. Cuts don't go through its rows again until it has committed.
func TestCutSkipsOpenTransactions(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	c := cutter(t, db.URL())
	hold(t, db, `INSERT INTO weir.usage (tenant_key, meter) SELECT 't', 'api' FROM generate_series(1, 20000)`)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	cutAll(t, c)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	tx, err := cutter(t, db.URL()).DB.BeginTx(t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	inner, err := store.Begin(t.Context(), within{tx}, pgx.TxOptions{}, &store.Wire{}) // so that the statistics outlive the cut's commit
	if err != nil {
		t.Fatal(err)
	}
	if done, err := c.newPass(inner).run(t.Context(), false); err != nil || done.Rows != 1 {
		t.Fatalf("got %+v, %v", done, err)
	}
	var read int
	err = tx.QueryRow(t.Context(), `SELECT pg_stat_get_xact_tuples_returned('weir.usage_default_xact_idx'::regclass)`).Scan(&read)
	if err != nil || read == 0 || read > 1000 {
		t.Errorf("it has read %d entries of the index, %v", read, err)
	}
}
