package daemon

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// counted counts a listener's connections that are open.
type counted struct {
	net.Listener
	open, most atomic.Int64
}

type countedConn struct {
	net.Conn
	of     *counted
	closed atomic.Bool
}

func (c *counted) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err == nil {
		c.most.Store(max(c.most.Load(), c.open.Add(1)))
		conn = &countedConn{Conn: conn, of: c}
	}
	return conn, err
}

func (c *countedConn) Close() error {
	if !c.closed.Swap(true) {
		c.of.open.Add(-1)
	}
	return c.Conn.Close()
}

// Strangers who open connections and say nothing, or go on saying it for ever, neither take weir's file descriptors nor keep
// others waiting: no time limit of the server has to pass before /healthz answers.
func TestListenerBoundsConnections(t *testing.T) {
	for name, said := range map[string]string{
		"silent":         "",
		"half a header":  "GET / HTTP/1.1\r\nHost: x\r\nX-A",
		"half a body":    "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 4000\r\n\r\n{",
		"idle behind it": "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			socket, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			sockets := &counted{Listener: socket}
			server := harden(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				r.Body.Read(make([]byte, 10)) //nolint:errcheck // as far as it comes
			}), slog.New(slog.DiscardHandler))
			server.ReadHeaderTimeout, server.ReadTimeout, server.IdleTimeout = time.Hour, time.Hour, time.Hour
			l := &listener{socket: sockets, server: server}
			go l.serve() //nolint:errcheck // it ends with close
			t.Cleanup(func() { server.Close() })
			for range 2 * maxConnections {
				connection, err := net.Dial("tcp", socket.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer connection.Close()
				fmt.Fprint(connection, said)
			}
			client := &http.Client{Timeout: 30 * time.Second}
			resp, err := client.Get("http://" + socket.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if got := sockets.most.Load(); got > maxConnections+1 {
				t.Errorf("%d connections at once, at most %d are wanted", got, maxConnections)
			}
		})
	}
}
