package daemon

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// listening returns the listener of a relay that doesn't run.
func listening(t *testing.T) *listener {
	t.Helper()
	registry := prometheus.NewRegistry()
	r, err := relay.New(relay.Config{
		Pool: pgtest.Migrated(t).Pool(), Policy: machine.DefaultPolicy(), Registerer: registry,
		Lanes: []relay.LaneConfig{{Name: "null", Exporter: null.Exporter{}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	only := &site{Database: &shards.Database{}, alone: true}
	only.now.Store(&state{relay: r})
	p := &process{served: sites{only}, Logger: slog.New(slog.DiscardHandler), registry: registry}
	p.Guard = func(h http.Handler) http.Handler { return h }
	l, err := p.listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go l.serve() //nolint:errcheck // it ends with close
	t.Cleanup(l.close)
	return l
}

// askRaw sends one request as it is written, and answers the status and the headers.
func askRaw(t *testing.T, address, request string) *http.Response {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, strings.ReplaceAll(request, "\n", "\r\n"), "\r\nConnection: close\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	io.Copy(io.Discard, response.Body) //nolint:errcheck
	response.Body.Close()
	return response
}

func TestWebPagesAreKeptOut(t *testing.T) {
	address := listening(t).socket.Addr().String()
	for name, tt := range map[string]struct {
		request string // without its port
		want    int
	}{
		"by address":             {"GET /status HTTP/1.1\nHost: 127.0.0.1:9464", 200},
		"by IPv6 address":        {"GET /status HTTP/1.1\nHost: [::1]:9464", 200},
		"by localhost":           {"GET /metrics HTTP/1.1\nHost: LocalHost:9464", 200},
		"without a host":         {"GET /status HTTP/1.0\nUser-Agent: check", 200},
		"rebound status":         {"GET /status HTTP/1.1\nHost: evil.example:9464", 421},
		"rebound metrics":        {"GET /metrics HTTP/1.1\nHost: evil.example:9464", 421},
		"rebound health":         {"GET /healthz HTTP/1.1\nHost: evil.example", 421},
		"rebound audit":          {"POST /audit HTTP/1.1\nContent-Length: 0\nHost: evil.example\nOrigin: http://evil.example", 421},
		"almost an address":      {"GET /status HTTP/1.1\nHost: 127.0.0.1.evil.example", 421},
		"almost localhost":       {"GET /status HTTP/1.1\nHost: localhost.evil.example", 421},
		"absolute":               {"GET http://evil.example/status HTTP/1.1\nHost: 127.0.0.1", 421},
		"cross-site audit":       {"POST /audit HTTP/1.1\nContent-Length: 0\nHost: 127.0.0.1:9464\nOrigin: http://evil.example", 403},
		"other port's audit":     {"POST /audit HTTP/1.1\nContent-Length: 0\nHost: 127.0.0.1:9464\nOrigin: http://127.0.0.1:80", 403},
		"opaque origin's audit":  {"POST /audit HTTP/1.1\nContent-Length: 0\nHost: 127.0.0.1:9464\nOrigin: null", 403},
		"marked cross-site":      {"POST /audit HTTP/1.1\nContent-Length: 0\nHost: localhost:9464\nSec-Fetch-Site: cross-site", 403},
		"curl's audit, no relay": {"POST /audit HTTP/1.1\nContent-Length: 0\nHost: 127.0.0.1:9464", 503},
		"audit by GET":           {"GET /audit HTTP/1.1\nHost: 127.0.0.1:9464", 405},
		"profiles":               {"GET /debug/pprof/ HTTP/1.1\nHost: 127.0.0.1:9464", 404},
		"endless headers":        {"GET /status HTTP/1.1\nHost: 127.0.0.1\nX: " + strings.Repeat("x", 40<<10), 431},
	} {
		t.Run(name, func(t *testing.T) {
			got := askRaw(t, address, tt.request)
			if got.StatusCode != tt.want {
				t.Errorf("want %d, got %s", tt.want, got.Status)
			}
			if tt.want == 200 && (got.Header.Get("X-Content-Type-Options") != "nosniff" || got.Header.Get("Access-Control-Allow-Origin") != "") {
				t.Errorf("headers %v", got.Header)
			}
		})
	}
}

// Prometheus and Kubernetes ask from other machines, by names that weir doesn't know: such as a service's.
func TestScrapesByAnyName(t *testing.T) {
	l := listening(t)
	outward := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 9464})
	for path, want := range map[string]int{"/metrics": 200, "/healthz": 200, "/readyz": 503, "/status": 421} {
		got := httptest.NewRecorder()
		l.server.Handler.ServeHTTP(got, httptest.NewRequestWithContext(outward, "GET", "http://relay.billing.svc:9464"+path, nil))
		if got.Code != want {
			t.Errorf("%s: want %d, got %d", path, want, got.Code)
		}
	}
}

func TestOneAuditAtATime(t *testing.T) {
	began, end := make(chan struct{}), make(chan struct{})
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &listener{socket: socket, server: harden(guard(audit(func(ctx context.Context) (checkpoint.AuditResult, error) {
		close(began)
		select {
		case <-end:
			return checkpoint.AuditResult{}, nil
		case <-ctx.Done():
			return checkpoint.AuditResult{}, context.Cause(ctx)
		}
	})), slog.New(slog.DiscardHandler))}
	go l.serve() //nolint:errcheck // it ends with close
	t.Cleanup(l.close)
	first := make(chan int)
	const request = "POST /audit HTTP/1.1\nHost: localhost\nContent-Length: 0"
	go func() { first <- askRaw(t, socket.Addr().String(), request).StatusCode }()
	<-began
	if got := askRaw(t, socket.Addr().String(), request); got.StatusCode != http.StatusTooManyRequests {
		t.Errorf("the second: want 429, got %s", got.Status)
	}
	close(end)
	if got := <-first; got != http.StatusOK {
		t.Errorf("the first: want 200, got %d", got)
	}
}

// A slow client holds nothing for long: every server has all its deadlines.
func TestEveryServerHasDeadlines(t *testing.T) {
	s := harden(http.NotFoundHandler(), slog.New(slog.DiscardHandler))
	if s.ReadHeaderTimeout <= 0 || s.ReadTimeout <= 0 || s.WriteTimeout <= 0 || s.IdleTimeout <= 0 || s.MaxHeaderBytes <= 0 {
		t.Errorf("got %+v", s)
	}
}
