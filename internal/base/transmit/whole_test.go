package transmit

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// The second request breaks a kept connection, and has a header with which net/http would repeat it.
func TestWholeRequestLeavesOnceAndInOneWrite(t *testing.T) {
	var requests, writes atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if requests.Add(1) == 2 {
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()
	transport := NewTransport(1, time.Minute)
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return countedConn{Conn: conn, writes: &writes}, err
	}
	for _, status := range []int{http.StatusOK, 0} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL, bytes.NewReader([]byte("{}")))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Idempotency-Key", "1")
		if got := DoWhole(transport, r); got.Status != status || !got.Sent {
			t.Errorf("want a sent request with status %d, got %+v", status, got)
		}
	}
	if requests.Load() != 2 || writes.Load() != 2 {
		t.Errorf("want 2 requests in 2 writes, got %d in %d", requests.Load(), writes.Load())
	}
}
