package cli

import (
	"context"
	"fmt"
	"testing"
)

// No command that reads waits for ever for somebody's lock. It says who has it, and what ends that.
//
// It runs alone: the server creates no slot, for any database, while the lock's transaction is open.
func TestCommandsNameWhoHasATableLocked(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	c, db := onDatabase(t)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback(context.WithoutCancel(t.Context())) }) //nolint:errcheck // it only held the lock
	if _, err := tx.Exec(t.Context(), `LOCK TABLE weir.deliveries, weir.outbox, weir.migrations, weir.drifts, weir.home`); err != nil {
		t.Fatal(err)
	}
	var pid int
	if err := tx.QueryRow(t.Context(), `SELECT pg_backend_pid()`).Scan(&pid); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"status"}, {"list"}, {"show", "1"}, {"migrate", "status"}, {"requeue", "1"}, {"gc"}, {"mend"}, {"reconcile", "list"}, {"adopt"}} {
		t.Run(fmt.Sprint(args), func(t *testing.T) {
			t.Parallel()
			c := &cli{t: t, env: c.env}
			c.run(args...).wants(exitFailed, fmt.Sprintf("process %d (", pid), "has locked weir.", fmt.Sprintf("pg_terminate_backend(%d)", pid))
		})
	}
}
