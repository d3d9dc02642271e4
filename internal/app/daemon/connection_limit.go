package daemon

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
)

// maxConnections limits the connections of each listener, so that strangers can't take the file descriptors that weir
// needs for Postgres and the provider.
const maxConnections = 100

// limitConnections returns a server's ConnState: if there are too many connections, it closes the oldest. So /healthz
// responds at once, however many others are silent, or send a byte a second.
func limitConnections(most int) func(net.Conn, http.ConnState) {
	var mu sync.Mutex
	var open []net.Conn // the oldest first
	return func(conn net.Conn, state http.ConnState) {
		if secured, ok := conn.(*tls.Conn); ok { // its own Close may wait for the client
			conn = secured.NetConn()
		}
		mu.Lock()
		defer mu.Unlock()
		switch state {
		case http.StateNew:
			open = append(open, conn)
			if len(open) > most {
				open[0].Close() //nolint:errcheck // it is gone either way
				open = open[1:]
			}
		case http.StateClosed:
			open = slices.DeleteFunc(open, func(other net.Conn) bool { return other == conn })
		}
	}
}
