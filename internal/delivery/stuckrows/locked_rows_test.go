package stuckrows

import (
	"context"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// A long transaction has the items searched only if it may have locked one.
func TestLockedRowsAreSoughtOnlyForTheirHolders(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pool := pgtest.Migrated(t).Pool()
	id, err := fetch.Value[int64](ctx, pool, "enqueue", `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('tenant', 'a', 'test', '1', '{"value": 1}') RETURNING id`)
	must(err)
	tx, err := pool.Begin(ctx)
	must(err)
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // the database is dropped
	var xid, holder string
	must(tx.QueryRow(ctx, `
SELECT pg_current_xact_id()::xid::text, virtualtransaction FROM pg_locks, weir.deliveries WHERE pid = pg_backend_pid()`).
		Scan(&xid, &holder))
	plan, err := fetch.Values[string](ctx, pool, "explain", "EXPLAIN ANALYZE "+lockedRowSQL, xid, holder)
	must(err)
	if text := strings.Join(plan, "\n"); !strings.Contains(text, "never executed") {
		t.Errorf("the items were read:\n%s", text)
	}
	_, err = tx.Exec(ctx, `SELECT FROM weir.deliveries FOR UPDATE`)
	must(err)
	if locked, err := LockedRows(ctx, pool); len(locked) != 1 || locked[0].ID != id {
		t.Errorf("got %v, %v; want item %d", locked, err, id)
	}
}
