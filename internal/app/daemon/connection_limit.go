package daemon

import (
	"cmp"
	"net"
	"slices"
	"sync"
)

// limitedListener accepts the HTTP connections of weir run: if there are too many, it closes the oldest. So /healthz
// responds at once, however many others are silent, or send a byte a second.
type limitedListener struct {
	net.Listener
	most int // connections; 0: maxConnections

	mu    sync.Mutex
	conns []*limitedConn // the oldest first
}

// maxConnections limits the connections of each listener, so that strangers can't take the file descriptors that weir
// needs for Postgres and the provider.
const maxConnections = 100

// limitedConn is a connection of a limitedListener.
type limitedConn struct {
	net.Conn
	of *limitedListener
}

func (c *limitedListener) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	var longest *limitedConn
	if len(c.conns) >= cmp.Or(c.most, maxConnections) {
		longest = c.conns[0]
	}
	c.mu.Unlock()
	if longest != nil {
		longest.Close() //nolint:errcheck // it is gone either way
	}
	g := &limitedConn{conn, c}
	c.mu.Lock()
	c.conns = append(c.conns, g)
	c.mu.Unlock()
	return g, nil
}

func (g *limitedConn) Close() error {
	g.of.mu.Lock()
	g.of.conns = slices.DeleteFunc(g.of.conns, func(other *limitedConn) bool { return other == g })
	g.of.mu.Unlock()
	return g.Conn.Close()
}
