package locks_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A transaction that locks a whole table is named, with the statement that ends it.
func TestHoldersAreNamed(t *testing.T) {
	db := pgtest.Migrated(t)
	look := func() []locks.Transaction {
		t.Helper()
		found, err := locks.Holders(t.Context(), db.Pool())
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	if found := look(); len(found) != 0 {
		t.Errorf("nobody has a lock, got %v", found)
	}
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // it only held the lock
	var pid uint32
	if _, err := tx.Exec(t.Context(), `SET LOCAL application_name = 'lunch'; LOCK TABLE weir.deliveries`); err != nil {
		t.Fatal(err)
	}
	if err := tx.QueryRow(t.Context(), `SELECT pg_backend_pid()`).Scan(&pid); err != nil {
		t.Fatal(err)
	}
	found := look()
	if len(found) != 1 || found[0].End != fmt.Sprintf("SELECT pg_terminate_backend(%d)", pid) || found[0].Table != "weir.deliveries" || !strings.Contains(found[0].String(), "lunch") {
		t.Errorf("got %v", found)
	}
}
