package connect_test

import (
	"context"
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Patient callers keep to their own connection, and either kind of caller can still use the whole pool.
func TestBackground(t *testing.T) {
	const size = 4
	pool, err := connect.Open(t.Context(), pgtest.Migrated(t).URL(), size, nil)
	if err != nil {
		t.Fatal(err)
	}
	if pool, err = pool.WithBackground(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer pool.Close()

	// backends holds so many connections at once, and adds their process ids to a set.
	backends := func(ctx context.Context, atOnce int, into map[int]bool) {
		for range atOnce {
			tx, err := pool.Begin(ctx)
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback(ctx) //nolint:errcheck // it has only read
			into[int(tx.Conn().PgConn().PID())] = true
		}
	}
	callers := []context.Context{t.Context(), connect.Patient(t.Context(), true)}
	used := map[int]bool{}
	for range 3 {
		for _, ctx := range callers {
			backends(ctx, 1, used)
		}
	}
	if len(used) != 2 {
		t.Errorf("single callers used %d connections, want one for each kind", len(used))
	}
	for _, ctx := range callers {
		backends(ctx, size, used)
	}
	if len(used) != size {
		t.Errorf("many callers used %d connections, want %d", len(used), size)
	}
}

// After a restart of the server, only the first caller meets a dead connection.
func TestShutdownReplacesAllConnections(t *testing.T) {
	db := pgtest.New(t)
	pool, err := connect.Open(t.Context(), db.URL(), 4, nil)
	if err != nil {
		t.Fatal(err)
	}
	if pool, err = pool.WithBackground(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	patient := connect.Patient(t.Context(), true)
	backends := make([]int, 2)
	for i, ctx := range []context.Context{t.Context(), patient} {
		if err := pool.QueryRow(ctx, `SELECT pg_backend_pid()`).Scan(&backends[i]); err != nil {
			t.Fatal(err)
		}
	}
	db.Exec(t, `SELECT pg_terminate_backend(pid, 60000) FROM unnest($1::int[]) pid`, backends)

	if _, err := pool.Exec(t.Context(), `SELECT 1`); err == nil {
		t.Fatal("a connection has outlived its backend")
	}
	if _, err := pool.Exec(patient, `SELECT 1`); err != nil {
		t.Errorf("the second caller got a dead connection too: %v", err)
	}
}
