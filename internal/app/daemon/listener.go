package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/weir-relay/weir/checkpoint"
)

// listener serves HTTP on one address.
type listener struct {
	socket net.Listener // nil if switched off
	server *http.Server
	most   int // connections; 0: maxConnections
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

// listen serves a running relay's /metrics, /healthz, /readyz, /status, and POST /audit.
func listen(address string, served sites, registry prometheus.Gatherer, log *slog.Logger) (*listener, error) {
	if address == "off" || address == "" {
		return &listener{}, nil
	}
	mux := http.NewServeMux()
	l, err := bind(address, "http.listen, or off", guard(mux, names(address)...), log)
	if err != nil {
		return nil, err
	}
	mux.Handle("GET /metrics", promhttp.HandlerFor(withDeprecatedMetrics(served.gatherer(registry)), promhttp.HandlerOpts{MaxRequestsInFlight: 10}))
	mux.Handle("GET /healthz", served.probe((*site).health))
	mux.Handle("GET /readyz", served.probe((*site).ready))
	mux.Handle("GET /status", served.route(served.serveStatus, func(s *site) http.Handler { return http.HandlerFunc(s.serveStatus) }))
	mux.Handle("POST /audit", served.route(served.askWhich, func(s *site) http.Handler { return audit(s.audit) }))
	log.Info("listening", "address", l.address(), "paths", "/metrics /healthz /readyz /status")
	return l, nil
}

// maxAudit limits an audit over HTTP.
const maxAudit = 10 * time.Minute

// audit handles POST /audit. An audit reads whole tables, so only one runs at a time, and others are refused.
func audit(look func(context.Context) (checkpoint.AuditResult, error)) http.Handler {
	var busy sync.Mutex
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !busy.TryLock() {
			http.Error(w, "an audit is running: try again when it has finished", http.StatusTooManyRequests)
			return
		}
		defer busy.Unlock()
		ctx, cancel := unhurried(w, req, maxAudit)
		defer cancel()
		finding, err := look(ctx)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		writeJSON(w, map[string]any{
			"at": finding.LSN.String(), "drift": finding.Drift, "real": finding.Counted.Nested(), "kept": finding.Tracked.Nested(),
		})
	})
}

// serve serves requests until close.
func (l *listener) serve() error {
	if l.socket == nil {
		return nil
	}
	serve := l.server.Serve
	if l.server.TLSConfig != nil {
		serve = func(socket net.Listener) error { return l.server.ServeTLS(socket, "", "") }
	}
	if err := serve(&limitedListener{Listener: l.socket, most: l.most}); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve %s: %w", l.address(), err)
	}
	return nil
}

// close stops serving, and gives open requests a second.
func (l *listener) close() {
	if l.socket == nil {
		return
	}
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
