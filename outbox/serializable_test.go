package outbox

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Under SERIALIZABLE the schema takes a mismatch back. The caller sees no difference, and later statements of the
// transaction get their errors.
func TestMismatchWhenSerializable(t *testing.T) {
	db := pgtest.Migrated(t)
	tx := begin(t, db)
	first := mustEnqueue(t, tx, usage("usage:1"))[0]
	commit(t, tx)

	changed := usage("usage:1")
	changed.Payload = paid("13")
	tx = beginAt(t, db, pgx.Serializable)
	receipts, err := Enqueue(t.Context(), tx, usage("usage:2"), changed, usage("usage:2"))
	mismatch, ok := errors.AsType[*PayloadMismatchError](err)
	if !ok || len(mismatch.Items) != 1 || mismatch.Items[0].ID != first.ID {
		t.Fatalf("want a mismatch with item %d, got %v", first.ID, err)
	}
	if receipts[0].Existing || receipts[1].ID != first.ID || !receipts[1].Existing || receipts[2].ID != receipts[0].ID {
		t.Errorf("got %+v", receipts)
	}
	commit(t, tx)
	const counts = `SELECT concat_ws(' ', (SELECT count(*) FROM weir.outbox), (SELECT count(*) FROM weir.deliveries),
		(SELECT count(*) FROM weir.removed_items))`
	if got := one[string](t, db, counts); got != "2 2 0" {
		t.Errorf("want two whole items and none removed, got %s", got)
	}

	tx = beginAt(t, db, pgx.Serializable)
	mustEnqueue(t, tx, usage("usage:1")) // inserts nothing
	_, err = tx.Exec(t.Context(), `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT tenant_key, subject_ref, mode, mapping_version, payload || '{"value": "14"}' FROM weir.outbox`)
	if pg, ok := errors.AsType[*pgconn.PgError](err); !ok || pg.Code != "WE001" {
		t.Errorf("want a plain INSERT to fail, got %v", err)
	}
}
