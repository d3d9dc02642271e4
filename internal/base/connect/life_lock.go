package connect

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
)

// LifeLockClass is the first key of each life lock, and classid in pg_locks. Its bytes spell "weir".
const LifeLockClass = 0x77656972

// LifeLock is the second key of a shared advisory lock that shows that a process lives. Its sessions hold the lock, and
// Postgres frees it when the last of them has ended. The key is random, and 0 is none.
type LifeLock int32

// NewLifeLock returns a lock that no other process has.
func NewLifeLock() LifeLock { return LifeLock(rand.Int32N(math.MaxInt32) + 1) }

// Take makes a session hold the lock until it ends. The session must be weir's own, and not a pooler's.
func (l LifeLock) Take(ctx context.Context, conn *pgx.Conn) error {
	// Otherwise a session notices that its client has gone only when its statement has ended. Servers on Windows refuse
	// this setting, and then the lock outlives the process by that long.
	_, _ = conn.Exec(ctx, `SET client_connection_check_interval = '500ms'`)
	_, err := conn.Exec(ctx, `SELECT pg_advisory_lock_shared($1::int, $2::int)`, pgx.QueryExecModeExec, LifeLockClass, int32(l))
	return err
}

// poolLock is the life lock that all sessions of a pool hold.
type poolLock struct {
	key    LifeLock    // 0 if the pool has none
	taken  atomic.Bool // a session has taken it
	missed atomic.Bool // a session works without it, so the lock shows nothing
	marks  atomic.Bool // behind a pooler, each transaction takes the lock of markSQL
}

// A session of a pooler holds no life lock. While it runs a transaction of such a pool, it holds the key 0 instead. So
// either way a shared lock of LifeLockClass shows that a session works for a relay.
const (
	markFunction = "pg_try_advisory_xact_lock_shared"
	mayMarkSQL   = `pg_catalog.has_function_privilege('pg_catalog.` + markFunction + `(integer, integer)', 'execute')`
)

var markSQL = fmt.Sprintf("pg_catalog.%s(%d, 0)", markFunction, LifeLockClass)

// HoldLifeLock makes each session of the pool hold the same life lock, unless a pooler stands between. Call it before
// the pool is used.
func (p *Pool) HoldLifeLock() { p.server.life.key = NewLifeLock() }

// LockHolder is a *Pool, or a type that embeds one.
type LockHolder interface{ lifeLock() LifeLock }

// LifeLockOf returns the lock that all of a pool's sessions hold. It returns 0 before the first session, behind a
// pooler, and if the role may not take advisory locks.
func LifeLockOf(pool LockHolder) LifeLock { return pool.lifeLock() }

func (p *Pool) lifeLock() LifeLock {
	life := &p.server.life
	if !life.taken.Load() || life.missed.Load() || p.Pooled() {
		return 0
	}
	return life.key
}

// Pooled reports whether a connection has found a pooler between weir and the server.
func (p *Pool) Pooled() bool { return p.server.pooled.Load() }

// afterConnect prepares a new connection of a pool.
func (s *server) afterConnect(ctx context.Context, conn *pgx.Conn) error {
	if err := readableTimes(ctx, conn); err != nil {
		return err
	}
	if s.life.key == 0 || s.life.missed.Load() || s.pooled.Load() {
		return nil
	}
	err := s.life.key.Take(ctx, conn)
	switch {
	case err == nil:
		s.life.taken.Store(true)
	case conn.IsClosed():
		return err
	default: // any role can take any advisory lock, and that must not keep a relay from working
		s.life.missed.Store(true)
	}
	return nil
}
