package outbox

import (
	"database/sql"
	"fmt"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func usages(n int) []Item {
	items := make([]Item, n)
	for i := range items {
		items[i] = usage(fmt.Sprint("usage:", i))
	}
	return items
}

// A bulk and its repeat go by the index, although the connection has plans from when the outbox was small.
func TestBulkIntoASmallOutbox(t *testing.T) {
	db := pgtest.Migrated(t)
	items := usages(2000)
	tx := begin(t, db)
	mustEnqueue(t, tx, items[:10]...)
	commit(t, tx)
	db.Exec(t, `VACUUM (ANALYZE) weir.outbox`)

	tx = begin(t, db)
	for range 10 {
		mustEnqueue(t, tx, items[:2]...)
	}
	scans := func() (n int) {
		if err := tx.QueryRow(t.Context(), `SELECT pg_stat_get_xact_numscans('weir.outbox'::regclass)`).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := scans()
	mustEnqueue(t, tx, items...)
	mustEnqueue(t, tx, items...)
	if n := scans() - before; n != 0 {
		t.Errorf("the bulks have scanned the outbox %d times", n)
	}
}

func TestBulkThroughDatabaseSQL(t *testing.T) {
	db, err := sql.Open("pgx", pgtest.Migrated(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback() //nolint:errcheck // nothing is to be kept
	const bulk = 100
	for _, existing := range []bool{false, true} {
		receipts, err := EnqueueSQL(t.Context(), tx, usages(bulk)...)
		if err != nil || len(receipts) != bulk || receipts[bulk-1].Existing != existing {
			t.Fatalf("got %d receipts and %v, want %d with Existing %v", len(receipts), err, bulk, existing)
		}
	}
}
