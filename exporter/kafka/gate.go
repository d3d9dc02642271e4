package kafka

import (
	"errors"
	"net"
	"sync"
)

// gate stands between a producer and its connections. It knows whether records have begun to leave, and keeps back the rest
// once it is shut: the client library may have them still.
type gate struct {
	mu     sync.Mutex
	passed bool // since the last reset
	shut   bool // for ever
}

var errShut = errors.New("kafka: the call has ended")

func (g *gate) pass() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut {
		return errShut
	}
	g.passed = true
	return nil
}

// hold makes records wait while do runs.
func (g *gate) hold(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do()
}

// reset begins a call.
func (g *gate) reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.passed = false
}

// close lets no more records pass, and reports whether any of this call have.
func (g *gate) close() (passed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = true
	return g.passed
}

// conn is a connection behind a gate.
type conn struct {
	net.Conn
	gate *gate
}

// Write writes a request. Its first four bytes are its length, and the next two its kind: 0 carries records. All else may
// always pass. What is too short to tell counts as records.
func (c *conn) Write(request []byte) (int, error) {
	if len(request) < 6 || request[4] == 0 && request[5] == 0 {
		if err := c.gate.pass(); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(request)
}
