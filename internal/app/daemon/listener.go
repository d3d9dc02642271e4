package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"
)

// listener serves HTTP on one address.
type listener struct {
	socket net.Listener
	server *http.Server
}

// bind opens a listener's socket. instead says how to choose another address.
func bind(address, instead string, h http.Handler, log *slog.Logger) (*listener, error) {
	socket, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w: choose another address with %s", address, err, instead)
	}
	return &listener{socket: socket, server: harden(h, log)}, nil
}

func (l *listener) address() string { return l.socket.Addr().String() }

// serve serves requests until close.
func (l *listener) serve() error {
	var err error
	if l.server.TLSConfig != nil {
		err = l.server.ServeTLS(l.socket, "", "")
	} else {
		err = l.server.Serve(l.socket)
	}
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve %s: %w", l.address(), err)
	}
	return nil
}

// close stops serving, and gives open requests a second.
func (l *listener) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := l.server.Shutdown(ctx); err != nil {
		l.server.Close()
	}
	l.socket.Close() // it may never have been served
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.Encode(v) //nolint:errcheck // the client has gone
}
