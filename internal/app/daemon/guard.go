package daemon

import (
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// guard keeps web pages from sending requests to weir run. A page can make a browser on this machine or network send
// requests to weir (Origin). If the page's owner points a domain at weir (DNS rebinding), it can also read the
// responses (Host). names are weir's own host names, besides addresses and localhost.
func guard(h http.Handler, names ...string) http.Handler {
	foreign := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Cache-Control", "no-store")
		header.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		header.Set("X-Content-Type-Options", "nosniff")
		if !known(r.Host, names) && !scrape(r) {
			http.Error(w, "weir isn't known by the name "+sanitize.Line(r.Host)+": use its IP address", http.StatusMisdirectedRequest)
			return
		}
		if err := foreign.Check(r); err != nil {
			http.Error(w, "weir refuses requests from web pages of other sites", http.StatusForbidden)
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxAsked)
		h.ServeHTTP(w, r)
	})
}

// harden returns a server with tight limits: requests and responses are small and fast. A panic ends only its own
// request: otherwise any stranger who finds a request that makes weir panic could end the relay.
func harden(h http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer func() {
				if cause := recover(); cause != nil {
					if cause != http.ErrAbortHandler {
						crash.Tell(log, cause)
					}
					panic(http.ErrAbortHandler) // net/http closes the connection without a response
				}
			}()
			h.ServeHTTP(w, r)
		}),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       15 * time.Second,
		WriteTimeout:      45 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		ConnState:         limitConnections(maxConnections),
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
}

// maxAsked limits the body of a request to the relay. None needs one.
const maxAsked = 4 << 10

// known reports whether a stranger can't have pointed the request's Host at weir: it is an address, localhost, or in
// names. Browsers always send a Host.
func known(host string, names []string) bool {
	name := host
	if h, _, err := net.SplitHostPort(host); err == nil {
		name = h
	}
	name = strings.ToLower(name)
	_, err := netip.ParseAddr(strings.Trim(name, "[]"))
	return err == nil || name == "" || name == "localhost" || slices.Contains(names, name)
}

// scrape reports whether a request from another machine asks for metrics or health. Prometheus and Kubernetes use names
// that weir can't know, and whoever can reach the address may read these.
func scrape(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && !local.IP.IsLoopback() && r.Method == http.MethodGet &&
		slices.Contains([]string{"/metrics", "/healthz", "/readyz"}, r.URL.Path)
}

// names returns the host names of a listener on address: the one in the address, and this machine's.
func names(address string) []string {
	var all []string
	if host, _, err := net.SplitHostPort(address); err == nil && host != "" {
		all = append(all, strings.ToLower(host))
	}
	if host, err := os.Hostname(); err == nil {
		all = append(all, strings.ToLower(host))
	}
	return all
}
