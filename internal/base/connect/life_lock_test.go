package connect_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A role that may not take advisory locks still works, and its pool names no lock.
func TestLifeLock(t *testing.T) {
	db := pgtest.New(t)
	open := func(settings map[string]string) *connect.Pool {
		pool, err := connect.Open(t.Context(), db.URL(), 2, settings)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		pool.HoldLifeLock()
		if err := pool.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}
		return pool
	}
	held := func(lock connect.LifeLock) bool {
		var free bool
		err := db.Pool().QueryRow(t.Context(), `SELECT pg_try_advisory_xact_lock($1, $2)`, connect.LifeLockClass, int32(lock)).Scan(&free)
		if err != nil {
			t.Fatal(err)
		}
		return !free
	}

	pool := open(nil)
	lock := connect.LifeLockOf(pool)
	if lock == 0 || !held(lock) {
		t.Fatalf("the pool's session doesn't hold its lock %d", lock)
	}
	pool.Close()
	pgtest.Eventually(t, 30*time.Second, func() bool { return !held(lock) })

	db.Exec(t, `REVOKE EXECUTE ON FUNCTION pg_advisory_lock_shared(int, int) FROM PUBLIC`)
	if lock := connect.LifeLockOf(open(map[string]string{"role": "pg_monitor"})); lock != 0 {
		t.Errorf("the pool names the lock %d, which it can't take", lock)
	}
}
