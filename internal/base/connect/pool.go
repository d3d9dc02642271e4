package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// Pool is a pool of connections to the primary. Everything that it runs has weir's settings, even through a pooler:
// there a statement outside a transaction gets one of its own, in the same round trip.
type Pool struct {
	pool   *pgxpool.Pool
	server *server
	thrift *thrift // nil: a caller who finds no idle connection gets a new one

	background *background // nil: patient callers have no connection of their own
}

// Open returns a pool of at most size connections. more are settings beside the common ones. It connects when it is
// first used.
func Open(ctx context.Context, url string, size int, more map[string]string) (*Pool, error) {
	return OpenTraced(ctx, url, size, more, nil)
}

// OpenTraced is Open with a tracer, which sees every statement.
func OpenTraced(ctx context.Context, url string, size int, more map[string]string, tracer pgx.QueryTracer) (*Pool, error) {
	config, err := parse(url)
	if err != nil {
		return nil, err
	}
	s := newServer(url, config.ConnConfig, more)
	sign(config.ConnConfig)
	config.ConnConfig.Tracer = tracer
	config.BeforeConnect = s.adapt
	config.AfterConnect = s.afterConnect
	config.MaxConns = int32(size)
	// By default the pool pings a connection that was idle for a second: before each claim of a single item, and each
	// check of the slot. A caller that finds the connection dead tries again anyway.
	s.pingAfter = time.Minute
	config.ShouldPing = func(ctx context.Context, p pgxpool.ShouldPingParams) bool {
		return p.IdleDuration > s.pingAfter && !s.answers(ctx, p.Conn) // if the ping fails too, the pool takes another one
	}
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	s.stale = pool.Reset
	return &Pool{pool: pool, server: s}, nil
}

// PingAfter has the pool check, and if need be replace, a connection that was idle for so long. It is for callers that
// don't try again. Call it before the pool is used.
func (p *Pool) PingAfter(idle time.Duration) { p.server.pingAfter = idle }

// Close closes all connections, and waits for those in use.
func (p *Pool) Close() {
	p.pool.Close()
	if p.background != nil {
		p.background.pool.Close()
	}
}

// Rest closes the connections, and leaves the pool usable. Those in use are closed when they are returned.
func (p *Pool) Rest() {
	p.pool.Reset()
	if p.background != nil {
		p.background.pool.Reset()
	}
}

// Ping reports whether the server responds.
func (p *Pool) Ping(ctx context.Context) error {
	conn, err := p.acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	return conn.Conn().Ping(ctx)
}

func (p *Pool) acquire(ctx context.Context) (*lent, error) {
	p.thrift.enter(ctx)
	from := p.pool
	done := p.thrift.leave
	if p.background != nil {
		from, done = p.background.choose(ctx, p.pool)
	}
	conn, err := throughPooler(ctx, func() (*pgxpool.Conn, error) { return from.Acquire(ctx) })
	if err != nil {
		done()
		return nil, err
	}
	linkOf(conn.Conn().PgConn()).lentAt.Store(new(time.Now()))
	return &lent{conn: conn, server: p.server, done: done}, nil
}

// lent is a connection in use.
type lent struct {
	conn   *pgxpool.Conn
	server *server
	done   func() // is called when it is back
}

// Release returns the connection to the pool, unless that is done.
func (l *lent) Release() {
	if l.conn != nil {
		pg := l.Conn().PgConn()
		linkOf(pg).lentAt.Store(nil)
		l.server.checkReported(pg)
		l.conn.Release()
		l.conn = nil
		l.done()
	}
}

// Conn returns the connection.
func (l *lent) Conn() *pgx.Conn { return l.conn.Conn() }

// Query runs a statement. The connection stays busy until the rows are read or closed. Only then is it known whether
// the statement was committed. The first argument may be a Preceding.
func (p *Pool) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	return awake(func() (pgx.Rows, error) { return p.query(ctx, sql+label(ctx), args) })
}

// awake repeats what has met a session that idle_session_timeout had ended, and so has never run. Between transactions,
// a pooler's sessions have the role's own settings.
func awake[T any](try func() (T, error)) (T, error) {
	result, err := try()
	for tries := 0; tries < patience && pgerr.State(err) == "57P05"; tries++ {
		result, err = try()
	}
	return result, err
}

func (p *Pool) query(ctx context.Context, sql string, args []any) (pgx.Rows, error) {
	conn, err := p.acquire(ctx)
	if err != nil {
		return failed{err: err}, err
	}
	var found pgx.Rows
	finish := func() error { return nil }
	first, args := cutPreceding(args)
	switch {
	case p.server.pooled.Load():
		found, finish, err = p.server.alone(ctx, conn.Conn(), first, sql, args)
	case first != nil:
		found, finish, err = first.query(ctx, conn.Conn(), sql, args)
	default:
		found, err = conn.Conn().Query(ctx, sql, args...)
	}
	if err != nil {
		_ = finish()
		conn.Release()
		return failed{err: err}, err
	}
	return &rows{Rows: found, finish: finish, release: conn.Release}, nil
}

// QueryRow runs a statement that returns one row.
func (p *Pool) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	found, err := p.Query(ctx, sql, args...)
	return row{found, err}
}

// Exec runs a statement whose rows don't matter.
func (p *Pool) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	found, err := p.Query(ctx, sql, args...)
	if err != nil {
		return pgconn.CommandTag{}, err
	}
	found.Close()
	return found.CommandTag(), found.Err()
}

// Begin begins a transaction.
func (p *Pool) Begin(ctx context.Context) (pgx.Tx, error) { return p.BeginTx(ctx, pgx.TxOptions{}) }

// BeginTx begins a transaction.
func (p *Pool) BeginTx(ctx context.Context, options pgx.TxOptions) (begun pgx.Tx, err error) {
	err = patiently(ctx, func() (err error) {
		begun, err = awake(func() (pgx.Tx, error) { return p.begin(ctx, options) })
		return err
	})
	return begun, err
}

func (p *Pool) begin(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	conn, err := p.acquire(ctx)
	if err != nil {
		return nil, err
	}
	if p.server.pooled.Load() {
		options.BeginQuery = strings.Join(p.server.opening(conn.Conn(), options), "; ")
	}
	began, err := conn.Conn().BeginTx(ctx, options)
	if err != nil {
		conn.Release()
		return nil, err
	}
	return &tx{began, conn}, nil
}

// begin returns a BEGIN that spells out everything that a session's defaults would decide otherwise. The statement with
// the settings then makes the transaction read-only on a fenced server.
func begin(o pgx.TxOptions) string {
	if o.BeginQuery != "" {
		return o.BeginQuery
	}
	isolation := cmp.Or(o.IsoLevel, pgx.ReadCommitted)
	access := cmp.Or(o.AccessMode, pgx.ReadWrite)
	return strings.TrimSpace(fmt.Sprintf("begin isolation level %s %s %s", isolation, access, o.DeferrableMode))
}

// tx returns its connection to the pool when it ends.
type tx struct {
	pgx.Tx
	conn *lent
}

func (t *tx) Commit(ctx context.Context) error   { return t.end(t.Tx.Commit(ctx)) }
func (t *tx) Rollback(ctx context.Context) error { return t.end(t.Tx.Rollback(ctx)) }

func (t *tx) end(err error) error {
	t.conn.Release()
	return err
}

// Direct makes one connection to the primary. more are settings beside the common ones; change, unless nil, changes the
// configuration. Locks, slots and streams need such a connection. It returns ErrPooler if a pooler stands between, even
// one that lets replication through.
func Direct(ctx context.Context, url string, more map[string]string, change func(*pgx.ConnConfig)) (*pgx.Conn, error) {
	config, err := parse(url)
	if err != nil {
		return nil, err
	}
	return newServer(url, config.ConnConfig, more).connectDirectly(ctx, config.ConnConfig, change)
}

func (s *server) connectDirectly(ctx context.Context, config *pgx.ConnConfig, change func(*pgx.ConnConfig)) (*pgx.Conn, error) {
	s.direct = true
	if tied, ok := ctx.Value(tieKey{}).(*links); ok {
		s.links = tied
	}
	connect := func() (*pgx.Conn, error) {
		attempt := config.Copy()
		l := s.newLink(attempt) // first, so that change can wrap its sockets
		if change != nil {
			change(attempt)
		}
		sign(attempt)
		s.checkOwner(attempt, false, l)
		return pgx.ConnectConfig(ctx, attempt)
	}
	conn, err := persist(ctx, connect)
	if errors.Is(err, ErrPooler) { // it may be a gateway, which the next connection's token shows
		conn, err = persist(ctx, connect)
	}
	if err != nil {
		return nil, causeFirst(err)
	}
	return conn, readableTimes(ctx, conn)
}
