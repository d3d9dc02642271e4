package takeover

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// Pool is a relay's pool that can show that the relay lives, such as a *connect.Pool.
type Pool interface {
	machine.DB
	connect.LockHolder
	Pooled() bool
}

// Lifeline shows the other relays that this one lives. Usually the sessions of its pool hold a life lock. A pooler's
// sessions outlive their clients, so behind a pooler the lifeline keeps one idle connection directly to the server. It is
// safe for concurrent use.
type Lifeline struct {
	pool      Pool   // nil if the relay's pool has no lock
	directURL string // "" if there is none
	log       *slog.Logger

	directLock connect.LifeLock
	connected  atomic.Bool   // the direct connection holds directLock
	tried      chan struct{} // closed once Run has first taken directLock, or failed to
	triedOnce  sync.Once
}

// NewLifeline returns the lifeline of a relay with the pool db. directURL may lead past a pooler, or be "".
func NewLifeline(db machine.DB, directURL string, log *slog.Logger) *Lifeline {
	pool, _ := db.(Pool)
	return &Lifeline{pool: pool, directURL: directURL, log: log, directLock: connect.NewLifeLock(), tried: make(chan struct{})}
}

// Lock returns the lock by which the others can tell that this relay lives, or 0 if there is none.
func (l *Lifeline) Lock(ctx context.Context) connect.LifeLock {
	switch {
	case l.pool == nil:
		return 0
	case !l.pool.Pooled():
		return connect.LifeLockOf(l.pool)
	case !l.connected.Load():
		return 0
	}
	// The two URLs may lead to different servers, as during a failover.
	free, err := fetch.Value[bool](ctx, l.pool, "check the lock that shows that this relay is running",
		`SELECT pg_try_advisory_xact_lock($1::int, $2::int)`, connect.LifeLockClass, int32(l.directLock))
	if free || err != nil {
		return 0
	}
	return l.directLock
}

// Run keeps the direct connection of a relay behind a pooler until ctx ends. It calls changed whenever that is made or
// lost.
func (l *Lifeline) Run(ctx context.Context, changed func()) {
	if l.pool == nil || l.directURL == "" {
		return
	}
	for ctx.Err() == nil {
		pause := usualPause
		if l.pool.Pooled() {
			err := l.hold(ctx, changed)
			l.noteTry()
			if errors.Is(err, connect.ErrPooler) {
				return
			}
			l.log.Debug("no direct connection shows that this relay lives", "error", err)
			pause = pauseAfter(err)
		}
		_ = wait.For(ctx, pause)
	}
}

func (l *Lifeline) noteTry() { l.triedOnce.Do(func() { close(l.tried) }) }

// firstTryWait is how long a direct connection that hangs may delay the start of a relay.
const firstTryWait = 2 * time.Second

// AwaitFirstTry waits until Run has made its direct connection, or has failed to, if the relay needs one. Call it before
// the relay first reports: if that report names no lock and the relay dies, its items wait for their whole leases.
func (l *Lifeline) AwaitFirstTry(ctx context.Context) {
	if l.pool == nil || l.directURL == "" || !l.pool.Pooled() {
		return
	}
	select {
	case <-l.tried:
	case <-time.After(firstTryWait):
	case <-ctx.Done():
	}
}

// pauseAfter returns when to connect again: soon, unless the server refuses what only a person can change.
func pauseAfter(err error) time.Duration {
	if pgerr.State(err) != "" && !pgerr.Disconnected(err) {
		return time.Minute
	}
	return urgentPause
}

// hold connects, takes the lock, and returns when the connection or ctx has ended.
func (l *Lifeline) hold(ctx context.Context, changed func()) error {
	conn, err := connect.Direct(ctx, l.directURL, map[string]string{"lock_timeout": "2s"}, nil)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	if err := l.directLock.Take(ctx, conn); err != nil {
		return err
	}
	l.connected.Store(true)
	changed()
	l.noteTry()
	defer changed()
	defer l.connected.Store(false)
	return conn.PgConn().WaitForNotification(ctx) // none comes, so it returns when the connection ends
}
