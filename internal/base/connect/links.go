package connect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/dial"
)

// This file closes the connections to a server that is no longer the primary. The package's comment has the rule.

// serverSQL tells servers apart by their start: a copy has its original's system identifier. It is NULL on a standby.
const serverSQL = `CASE WHEN NOT pg_catalog.pg_is_in_recovery() ` +
	`THEN extract(epoch FROM pg_catalog.pg_postmaster_start_time())::pg_catalog.text END`

// errDropped is the error of a statement whose connection was dropped.
var errDropped = errors.New("weir has closed the connection, since its server is no longer the primary")

// links is the connections of a pool, and the direct ones that are tied to it. The zero value is ready for use.
type links struct {
	mu      sync.Mutex
	sockets map[*socket]bool // the open ones
	primary string           // the server that the pool has reached last, by serverSQL
	host    listedHost       // at which it has last connected
	changed context.Context  // ends when primary changes; nil until somebody asks
	change  context.CancelFunc
}

// link is one connection. It has a further socket while the driver cancels one of its statements.
type link struct {
	all     *links
	leads   bool   // it is a pool's, so its server is the primary
	server  string // "" while it connects; all.mu guards it
	dropped atomic.Bool
	retired atomic.Bool               // it is a direct one, and was dropped since its server is fenced
	lentAt  atomic.Pointer[time.Time] // nil while no caller of the pool has it
}

// linkKey is the key under which a connection keeps its link.
const linkKey = "weir: link"

// linkOf returns the link of a connection that was greeted.
func linkOf(pg *pgconn.PgConn) *link { return pg.CustomData()[linkKey].(*link) }

// dial returns next with sockets that belong to the link.
func (l *link) dial(next pgconn.DialFunc) pgconn.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if l.dropped.Load() { // a request to cancel would wait for a server that hangs, and keep the place in the pool
			return nil, errDropped
		}
		conn, err := next(ctx, network, address)
		if err != nil {
			return nil, err
		}
		s := &socket{Conn: dial.Direct(conn), link: l}
		l.all.mu.Lock()
		defer l.all.mu.Unlock()
		if l.all.sockets == nil {
			l.all.sockets = map[*socket]bool{}
		}
		l.all.sockets[s] = true
		return s, nil
	}
}

// reached records that the link leads to a server that takes writes. It reports whether the primary has changed.
func (l *link) reached(server string) (changed bool) {
	all := l.all
	all.mu.Lock()
	defer all.mu.Unlock()
	if server == "" || l.dropped.Load() {
		return false
	}
	l.server = server
	if !l.leads || all.primary == server {
		return false
	}
	former := all.primary
	all.primary = server
	if former == "" {
		return false
	}
	all.drop(func(other string) bool { return other != server })
	if all.changed != nil {
		all.change()
		all.changed = nil
	}
	return true
}

// fenced records that the link has found a fenced server.
func (l *link) fenced(server string) {
	if !l.leads {
		return // only the pool's role need be allowed to write
	}
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	for s := range l.all.sockets {
		if !s.link.leads && s.link.server == server {
			s.link.retired.Store(true)
		}
	}
	l.all.drop(func(other string) bool { return other == server })
}

// drop closes the connections to the former servers, also those in use. mu must be held.
func (all *links) drop(isFormer func(server string) bool) {
	for s := range all.sockets {
		if s.link.server != "" && isFormer(s.link.server) {
			s.link.dropped.Store(true)
			_ = s.Conn.Close() // whoever uses it learns of that
			delete(all.sockets, s)
		}
	}
}

// untilChange returns a context that ends when the primary changes.
func (all *links) untilChange() context.Context {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.changed == nil {
		all.changed, all.change = context.WithCancel(context.Background())
	}
	return all.changed
}

// anyLentFor reports whether a caller of the pool has had a connection for so long.
func (all *links) anyLentFor(long time.Duration) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	for s := range all.sockets {
		if at := s.link.lentAt.Load(); at != nil && time.Since(*at) >= long {
			return true
		}
	}
	return false
}

// socket is a network connection that another goroutine may close.
type socket struct {
	net.Conn
	link *link
}

func (s *socket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	return n, s.explain(err)
}

func (s *socket) Write(b []byte) (int, error) {
	n, err := s.Conn.Write(b)
	return n, s.explain(err)
}

func (s *socket) explain(err error) error {
	switch {
	case err == nil || !s.link.dropped.Load():
		return err
	case s.link.retired.Load():
		return fmt.Errorf("%w: %w", errDropped, ErrFenced)
	}
	return errDropped
}

func (s *socket) Close() error {
	all := s.link.all
	all.mu.Lock()
	delete(all.sockets, s)
	all.mu.Unlock()
	return s.Conn.Close()
}
