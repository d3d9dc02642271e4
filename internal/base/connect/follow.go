package connect

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/wait"
)

type tieKey struct{}

// Tie returns a context with which Direct makes connections that end with the pool's, when those leave their server.
func (p *Pool) Tie(ctx context.Context) context.Context {
	return context.WithValue(ctx, tieKey{}, p.server.links)
}

// longUse is how long a connection may be in use before Follow looks for another primary, and the pause between two looks.
const longUse = 3 * time.Second

// Follow calls changed whenever the pool has reached another server, or a restarted one, until ctx ends.
//
// A server that hangs looks like one that works on a long statement, and no time limit suits both. So while a connection
// is in long use, Follow makes a further one now and then, only to see where that leads.
func (p *Pool) Follow(ctx context.Context, changed func()) {
	same := p.server.links.untilChange()
	for {
		p.lookAround(ctx, same)
		if ctx.Err() != nil {
			return
		}
		same = p.server.links.untilChange()
		changed()
	}
}

// lookAround does that until one of the contexts ends.
func (p *Pool) lookAround(ctx, same context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(same, cancel)()
	for wait.For(ctx, longUse) == nil {
		if !p.server.links.anyLentFor(longUse) {
			continue
		}
		config := p.pool.Config().ConnConfig
		_ = p.server.adapt(ctx, config) // it can't fail
		if conn, err := pgx.ConnectConfig(ctx, config); err == nil {
			_ = conn.Close(ctx) // the greeting has done the work
		}
	}
}

// listedHost is one of the hosts of a connection string.
type listedHost struct {
	name string
	port uint16
}

// connected remembers the host at which a pool has found the primary.
func (l *link) connected(pg *pgconn.PgConn) {
	pg.CustomData()[linkKey] = l
	if !l.leads {
		return
	}
	info := pg.ConnectionInfo()
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	l.all.host = listedHost{name: info.Host, port: info.Port}
}

// tryLatestHostFirst reorders the listed hosts. Otherwise each new connection would wait for a former primary that hangs,
// or go back to one that has woken up.
func (all *links) tryLatestHostFirst(config *pgconn.Config) {
	all.mu.Lock()
	latest := all.host
	all.mu.Unlock()
	first := &pgconn.FallbackConfig{Host: config.Host, Port: config.Port, TLSConfig: config.TLSConfig}
	var ahead, behind []*pgconn.FallbackConfig
	for _, way := range append([]*pgconn.FallbackConfig{first}, config.Fallbacks...) { // a host may be tried with TLS, and without
		if way.Host == latest.name && way.Port == latest.port {
			ahead = append(ahead, way)
		} else {
			behind = append(behind, way)
		}
	}
	ways := slices.Concat(ahead, behind)
	config.Host = ways[0].Host
	config.Port = ways[0].Port
	config.TLSConfig = ways[0].TLSConfig
	config.Fallbacks = ways[1:]
}
