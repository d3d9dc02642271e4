package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// askFrom returns the body of the response to a client at an address.
func askFrom(t *testing.T, h http.Handler, client, method, path string, change func(*http.Request)) string {
	local := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 9464}
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, local)
	r := httptest.NewRequestWithContext(ctx, method, "http://"+local.String()+path, nil)
	r.RemoteAddr = client + ":50000"
	if change != nil {
		change(r)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Body.String()
}

func TestOtherHostsSeeOnlyFigures(t *testing.T) {
	status := relay.Status{
		Lanes: []relay.LaneStatus{{
			Name: "stripe", Ready: 17, OldItems: "HUSH", Longest: []schedule.Isolated{{Key: "cus_HUSH"}},
			LastFailure: &relay.Failure{Code: "HUSH"},
		}},
		Relays: []home.Relay{{Lanes: map[string]home.Lane{"stripe": {
			Place: map[string]string{"account": "acct_HUSH"}, Aside: "HUSH", Scope: machine.Scope{Accounts: []string{"acct_HUSH"}},
		}}}},
	}
	h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { writeStatus(w, r, status) })
	for name, tt := range map[string]struct {
		client string
		change func(*http.Request)
		sees   bool
	}{
		"this host":                {"127.0.0.1", nil, true},
		"this host by its address": {"192.0.2.1", nil, true},
		"another host":             {"192.0.2.2", nil, false},
		"a proxy with a header":    {"127.0.0.1", func(r *http.Request) { r.Header.Set("X-Forwarded-For", "127.0.0.1") }, false},
		"a proxy on another port":  {"127.0.0.1", func(r *http.Request) { r.Host = "192.0.2.1" }, false},
		"a plain nginx":            {"127.0.0.1", func(r *http.Request) { r.ProtoMinor = 0 }, false},
	} {
		got := askFrom(t, h, tt.client, http.MethodGet, "/status", tt.change)
		if strings.Contains(got, "HUSH") != tt.sees || !strings.Contains(got, `"ready": 17`) || !strings.Contains(got, `"name": "stripe"`) {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestNoRouteGivesAProxyAnErrorText(t *testing.T) {
	var served sites
	for _, label := range []string{"eu", "us"} {
		s := &site{Database: &shards.Database{Label: label}}
		s.now.Store(&state{err: errors.New("no role HUSH")})
		served = append(served, s)
	}
	p := &process{served: served, Logger: slog.New(slog.DiscardHandler), registry: prometheus.NewRegistry()}
	p.Guard = func(h http.Handler) http.Handler { return h }
	l, err := p.listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go l.serve() //nolint:errcheck // it ends with close
	t.Cleanup(l.close)
	direct := &url.URL{Scheme: "http", Host: l.address()}
	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(direct))
	defer proxy.Close()
	for _, route := range []string{"GET /status", "GET /status?database=eu", "GET /healthz", "GET /readyz", "POST /audit?database=eu"} {
		for base, sees := range map[string]bool{direct.String(): true, proxy.URL: false} {
			method, path, _ := strings.Cut(route, " ")
			r, err := http.NewRequestWithContext(t.Context(), method, base+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(response.Body)
			response.Body.Close()
			if err != nil || strings.Contains(string(body), "HUSH") != sees {
				t.Errorf("%s at %s: got %s, %v", route, base, body, err)
			}
		}
	}
}
