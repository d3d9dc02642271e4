package connect

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

// backgroundWait is how long patient callers queue for their connection, counted from the first of them. Timers that fire
// together are done by then. Work that lasts longer, such as an audit or a renewal, spreads over the whole pool.
const backgroundWait = 500 * time.Millisecond

// The other connections close once no caller has needed them for unusedFor. That must be less than unusedEvery, the time
// between two checks: each check reorders the connections, so that another one is used next.
const (
	unusedFor   = 25 * time.Second
	unusedEvery = 30 * time.Second
)

// WithBackground replaces a pool that wasn't used yet by one of the same size, in which all Patient callers share one
// connection. So an idle relay has two connections, prepares each statement in only one of them, and has no timer's work
// in an item's way. Other callers never wait for that connection.
func (p *Pool) WithBackground(ctx context.Context) (*Pool, error) {
	config := p.pool.Config()
	if config.MaxConns < 2 {
		return p, nil
	}
	p.Close()
	if !strings.Contains(p.server.url, "pool_max_conn_lifetime") {
		config.MaxConnLifetime = 24 * time.Hour // a new connection has to prepare and plan every statement again
	}

	single := config.Copy()
	single.MaxConns = 1
	single.MinConns = 0
	shared, err := pgxpool.NewWithConfig(ctx, single)
	if err != nil {
		return nil, err
	}

	config.MaxConns--
	config.MaxConnIdleTime = unusedFor
	config.HealthCheckPeriod = unusedEvery
	others, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		shared.Close()
		return nil, err
	}

	divided := &Pool{pool: others, server: p.server}
	divided.background = &background{pool: shared, taken: make(chan struct{}, 1)}
	p.server.stale = divided.Rest
	return divided, nil
}

// background is the connection that patient callers share.
type background struct {
	pool  *pgxpool.Pool
	taken chan struct{} // is full while a caller has the connection

	mu      sync.Mutex
	callers int       // patient ones that wait for a connection, or have any
	since   time.Time // when there were last none
}

// choose returns the pool from which the caller takes its connection. Call done when that is back.
func (b *background) choose(ctx context.Context, others *pgxpool.Pool) (pool *pgxpool.Pool, done func()) {
	if !isPatient(ctx) {
		// Borrowing is quicker than opening a further connection.
		if stat := others.Stat(); stat.TotalConns() > 0 && stat.IdleConns() == 0 && b.take(ctx, 0) {
			return b.pool, b.giveBack
		}
		return others, func() {}
	}
	if !b.take(ctx, b.enter()) {
		return others, b.leave
	}
	return b.pool, func() {
		b.giveBack()
		b.leave()
	}
}

// take reports whether the caller has got the connection within a time.
func (b *background) take(ctx context.Context, within time.Duration) bool {
	select {
	case b.taken <- struct{}{}:
		return true
	default:
	}
	if within <= 0 {
		return false
	}
	select {
	case b.taken <- struct{}{}:
		return true
	case <-time.After(within):
	case <-ctx.Done():
	}
	return false
}

func (b *background) giveBack() { <-b.taken }

// enter counts a patient caller, and returns how long it may wait.
func (b *background) enter() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.callers == 0 {
		b.since = time.Now()
	}
	b.callers++
	return backgroundWait - time.Since(b.since)
}

func (b *background) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.callers--
}
