package torture

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// link connects a relay of make torture with Postgres, and harms the traffic.
//
//	relay ── pump toServer ──▶ Postgres
//	      ◀── pump toRelay ───
//
// Harm to a direction applies to existing connections and to new ones.
type link struct {
	listener net.Listener
	// gate, if set, is called before each response goes on to the relay, which waits for it.
	gate atomic.Pointer[func()]

	mu     sync.Mutex
	server string            // the server's address
	cuts   int               // that aren't mended: while there are any, it closes connections at once
	conns  map[net.Conn]bool // both ends of each connection
	harm   [2]harm
	change chan struct{} // closed when harm changes
}

// direction is one of the two directions of a link.
type direction int

const (
	toServer direction = iota
	toRelay
)

// harm is what happens to one direction. The zero value passes everything on.
type harm struct {
	hold    bool          // hold everything back
	swallow bool          // lose everything
	delay   time.Duration // pass each read on after this
	limit   int           // close the connection after so many bytes; 0 is never
}

func newLink(server string) (*link, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	l := &link{server: server, listener: listener, conns: map[net.Conn]bool{}, change: make(chan struct{})}
	go l.accept()
	return l, nil
}

// address returns the address to which the relay connects.
func (l *link) address() string { return l.listener.Addr().String() }

func (l *link) accept() {
	for {
		relay, err := l.listener.Accept()
		if err != nil {
			return // it was closed
		}
		go l.join(relay)
	}
}

// join connects to the server, and copies in both directions until one end closes.
func (l *link) join(relay net.Conn) {
	defer relay.Close()
	l.mu.Lock()
	refuse, address := l.cuts > 0, l.server
	l.mu.Unlock()
	if refuse {
		return
	}
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	if !l.keep(relay, server) {
		return
	}
	defer l.forget(relay, server)
	gone := make(chan struct{})
	var end sync.Once
	pump := func(from, to net.Conn, d direction) {
		l.pump(from, to, d, gone)
		end.Do(func() { close(gone) })
	}
	go pump(relay, server, toServer)
	go pump(server, relay, toRelay)
	<-gone
}

func (l *link) keep(conns ...net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range conns {
		l.conns[c] = true
	}
	return l.cuts == 0
}

func (l *link) forget(conns ...net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range conns {
		delete(l.conns, c)
	}
}

// pump copies what it reads, as far as the harm of its direction allows.
func (l *link) pump(from, to net.Conn, d direction, gone <-chan struct{}) {
	buffer := make([]byte, 32<<10)
	passed := 0
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if gate := l.gate.Load(); gate != nil && d == toRelay {
			(*gate)()
		}
		h, change := l.now(d)
		for h.hold {
			select {
			case <-gone:
				return
			case <-change:
			}
			h, change = l.now(d)
		}
		if h.swallow {
			continue
		}
		if h.delay > 0 {
			select {
			case <-gone:
				return
			case <-time.After(h.delay):
			}
		}
		if h.limit > 0 && passed+n > h.limit {
			_, _ = to.Write(buffer[:max(0, h.limit-passed)])
			return
		}
		passed += n
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

func (l *link) now(d direction) (harm, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.harm[d], l.change
}

// put sets the harm of directions. The returned function ends it.
func (l *link) put(h harm, directions ...direction) (off func()) {
	set := func(h harm) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, d := range directions {
			l.harm[d] = h
		}
		close(l.change)
		l.change = make(chan struct{})
	}
	set(h)
	return func() { set(harm{}) }
}

// during harms directions for some time.
func (l *link) during(ctx context.Context, d time.Duration, h harm, directions ...direction) error {
	defer l.put(h, directions...)()
	return wait.For(ctx, d)
}

// cut closes all connections, and new ones at once, until mend.
func (l *link) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cuts++
	for c := range l.conns {
		c.Close()
	}
}

// mend ends a cut. That of another strike stays.
func (l *link) mend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cuts--
}

// lead makes the link lead to another server, like a changed DNS name.
func (l *link) lead(server string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.server = server
	for c := range l.conns {
		c.Close()
	}
}

func (l *link) close() {
	l.listener.Close()
	l.cut()
}
