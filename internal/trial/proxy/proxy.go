// Package proxy passes TCP connections on to a server, and harms or delays them on demand.
//
//	client ── ToServer ──▶ server
//	       ◀── ToClient ──
//
// A Proxy keeps its loopback address while the server behind it restarts or is replaced. Its methods are safe for
// concurrent use.
package proxy

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/wait"
)

// Proxy is an address that leads to a server.
type Proxy struct {
	address string
	running crash.Group
	passed  [2]atomic.Int64 // bytes, by direction

	mu       sync.Mutex
	listener net.Listener
	server   string
	cuts     int                // that aren't mended
	open     context.Context    // of the connections that exist
	hangUp   context.CancelFunc // ends open
	conns    map[net.Conn]bool  // both ends of each
	distance time.Duration      // of new connections
	harm     [2]Harm
	gates    [2]func()
	change   chan struct{} // closed when harm changes
}

// New returns a proxy that leads to a server's address. With "", it closes all connections until Lead names one.
func New(server string) (*Proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Proxy{address: listener.Addr().String(), server: server, conns: map[net.Conn]bool{}, change: make(chan struct{})}
	p.open, p.hangUp = context.WithCancel(context.Background())
	p.serve(listener)
	return p, nil
}

// Address returns the host:port to which clients connect.
func (p *Proxy) Address() string { return p.address }

// Passed returns how many bytes have gone in a direction.
func (p *Proxy) Passed(d Direction) int64 { return p.passed[d].Load() }

// Connections returns how many clients are connected.
func (p *Proxy) Connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns) / 2
}

// Lead closes all connections, and leads new ones to another server, like a changed DNS name.
func (p *Proxy) Lead(server string) { p.reset(func() { p.server = server }) }

// Redirect leads new connections to another server, and leaves the others as they are.
func (p *Proxy) Redirect(server string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.server = server
}

// Reset closes all connections.
func (p *Proxy) Reset() { p.reset(func() {}) }

// Cut closes all connections, and each new one at once, until every Cut has had its Mend.
func (p *Proxy) Cut() { p.reset(func() { p.cuts++ }) }

// Mend ends one Cut.
func (p *Proxy) Mend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cuts--
}

// Close closes all connections and the port, so that new ones are refused. It waits for the gates that are running.
func (p *Proxy) Close() {
	p.reset(func() { p.listener.Close(); p.cuts++ })
	p.running.Wait()
	p.Mend()
}

// Reopen opens the port again after Close.
func (p *Proxy) Reopen() error {
	listener, err := net.Listen("tcp", p.address)
	if err == nil {
		p.serve(listener)
	}
	return err
}

func (p *Proxy) reset(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	for conn := range p.conns {
		conn.Close()
	}
	p.hangUp()
	p.open, p.hangUp = context.WithCancel(context.Background())
}

func (p *Proxy) serve(listener net.Listener) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listener = listener
	p.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return // it was closed
			}
			p.running.Go(func() { p.join(client) })
		}
	})
}

// join connects to the server, and copies in both directions until one of them ends.
func (p *Proxy) join(client net.Conn) {
	defer client.Close()
	p.mu.Lock()
	address, cut := p.server, p.cuts > 0
	distance := p.distance
	ctx, end := context.WithCancel(p.open)
	p.mu.Unlock()
	defer end()
	if cut || address == "" {
		return
	}
	if distance > 0 && wait.For(ctx, distance) != nil { // TCP's handshake
		return
	}
	server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	p.mu.Lock()
	p.conns[client], p.conns[server] = true, true
	if ctx.Err() == nil { // otherwise a reset has come while it dialled
		p.running.Go(func() { p.carry(ctx, client, server, ToServer, distance/2); end() })
		p.running.Go(func() { p.carry(ctx, server, client, ToClient, distance/2); end() })
	}
	p.mu.Unlock()
	<-ctx.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, client)
	delete(p.conns, server)
}
