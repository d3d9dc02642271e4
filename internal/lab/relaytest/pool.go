// Package relaytest gives a test the connections of a relay, and counts the work that Postgres does for them.
//
// A relay's connections plan differently from all others: each statement once, and without hash joins, merge joins or
// sequential scans. A statement that is fast in psql can be quadratic there. So code that a relay runs is tested with:
//
//	cutter := pass.Cutter{DB: relaytest.Pool(t, db)}
//
// This isn't part of pgtest, which the tests of package machine import.
package relaytest

import (
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// Open returns a new pool with the settings of relay.NewPool. It is closed when the test ends.
func Open(t testing.TB, url string) *connect.Pool {
	t.Helper()
	return pgtest.Open(t, url, machine.SessionParameters())
}

// Pool is Open for a test's database. A test gets the same pool each time, so the pool keeps its plans as a relay's does.
func Pool(t testing.TB, db *pgtest.DB) *connect.Pool {
	t.Helper()
	key := poolKey{test: t.Name(), db: db}
	if pool, found := pools.Load(key); found {
		return pool.(*connect.Pool)
	}
	pool, _ := pools.LoadOrStore(key, Open(t, db.URL()))
	t.Cleanup(func() { pools.Delete(key) })
	return pool.(*connect.Pool)
}

type poolKey struct {
	test string
	db   *pgtest.DB
}

// pools has a *connect.Pool for each poolKey of a running test.
var pools sync.Map
