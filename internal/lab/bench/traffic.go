package bench

import (
	"io"
	"net"
	"sync/atomic"
)

// trafficMeter is a loopback address that leads to a server, and counts what passes.
type trafficMeter struct {
	net.Listener
	sent        byteCount // to the server
	received    byteCount
	connections atomic.Int64 // that are open
}

type byteCount struct{ atomic.Int64 }

func (c *byteCount) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// meterTraffic accepts connections until the meter is closed.
func meterTraffic(server string) (*trafficMeter, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	m := &trafficMeter{Listener: listener}
	go func() {
		for {
			client, err := m.Accept()
			if err != nil {
				return
			}
			go m.pass(client, server)
		}
	}()
	return m, nil
}

// pass copies in both directions until either side hangs up. The client reports any failure.
func (m *trafficMeter) pass(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	m.connections.Add(1)
	defer m.connections.Add(-1)
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, io.TeeReader(client, &m.sent))
	}()
	_, _ = io.Copy(client, io.TeeReader(server, &m.received))
}
