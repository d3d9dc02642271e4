package outbox

import (
	"database/sql"
	"errors"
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
	t.Run("current schema", func(t *testing.T) { bulkIntoASmallOutbox(t, pgtest.Migrated(t), false) })
	t.Run("earlier schema", func(t *testing.T) { bulkIntoASmallOutbox(t, earlierSchema(t), true) })
}

// earlierSchema returns a database with the schema of release 0.12.0.
func earlierSchema(t *testing.T) *pgtest.DB {
	pgtest.Long(t)
	return pgtest.AtVersion(t, 130)
}

func bulkIntoASmallOutbox(t *testing.T, db *pgtest.DB, smallCallsScan bool) {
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
	if smallCallsScan && before == 0 {
		t.Fatal("want small calls that scan the outbox")
	}
	mustEnqueue(t, tx, items...)
	mustEnqueue(t, tx, items...)
	if n := scans() - before; n != 0 {
		t.Errorf("the bulks have scanned the outbox %d times", n)
	}
}

func TestBulkLeavesTheSettings(t *testing.T) {
	db := earlierSchema(t)
	tx := begin(t, db)
	if _, err := tx.Exec(t.Context(), `SET LOCAL enable_seqscan = on; SET LOCAL jit = on`); err != nil {
		t.Fatal(err)
	}
	items := usages(bulk)
	for _, want := range []error{nil, ErrPayloadMismatch} {
		receipts, err := Enqueue(t.Context(), tx, items...)
		if !errors.Is(err, want) || len(receipts) != bulk {
			t.Fatalf("got %d receipts and %v, want %v", len(receipts), err, want)
		}
		var settings string
		err = tx.QueryRow(t.Context(), `SELECT current_setting('enable_seqscan') || ' ' || current_setting('jit')`).Scan(&settings)
		if err != nil || settings != "on on" {
			t.Errorf("after %v the settings are %q, %v", want, settings, err)
		}
		items[0].Payload = map[string]any{"attribution": "unresolved"}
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
	for _, existing := range []bool{false, true} {
		receipts, err := EnqueueSQL(t.Context(), tx, usages(bulk)...)
		if err != nil || len(receipts) != bulk || receipts[bulk-1].Existing != existing {
			t.Fatalf("got %d receipts and %v, want %d with Existing %v", len(receipts), err, bulk, existing)
		}
	}
}
