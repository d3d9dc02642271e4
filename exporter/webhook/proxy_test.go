package webhook

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/nameserver"
	"github.com/weir-relay/weir/machine"
)

const (
	insideName  = "inside.test"  // weir finds it at 127.0.0.1
	outsideName = "outside.test" // only the proxy knows it
)

// office is a receiver, a forward proxy that leads only there, and a name server.
type office struct {
	receiver, proxy   *httptest.Server
	names             *nameserver.Server
	received, proxied atomic.Int32
	refusal           atomic.Int32 // the proxy's status, or 0
}

func newOffice(t *testing.T, scheme string) *office {
	o := &office{names: nameserver.Start(t, insideName)}
	standard := http.DefaultTransport.(*http.Transport)
	formerProxy, formerTLS := standard.Proxy, standard.TLSClientConfig
	t.Cleanup(func() { standard.Proxy, standard.TLSClientConfig = formerProxy, formerTLS })

	o.receiver = httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			o.received.Add(1)
		}
	}))
	t.Cleanup(o.receiver.Close)
	if scheme == "https" {
		o.receiver.StartTLS()
		roots := o.receiver.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
		standard.TLSClientConfig = &tls.Config{RootCAs: roots, ServerName: "example.com"} // the name in httptest's certificate
	} else {
		o.receiver.Start()
	}
	o.proxy = httptest.NewServer(http.HandlerFunc(o.forward))
	t.Cleanup(o.proxy.Close)
	standard.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: o.proxy.Listener.Addr().String(), User: url.UserPassword("weir", "pr0xy-Passw0rd")})
	return o
}

func (o *office) forward(w http.ResponseWriter, r *http.Request) {
	o.proxied.Add(1)
	if status := o.refusal.Load(); status != 0 {
		http.Error(w, "refused: "+r.Header.Get("Proxy-Authorization"), int(status))
		return
	}
	address := o.receiver.Listener.Addr().String()
	if r.Method != http.MethodConnect {
		plain := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
		plain.Transport = o.receiver.Client().Transport
		plain.ServeHTTP(w, r)
		return
	}
	server, err := net.Dial("tcp", address)
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	client, _, _ := http.NewResponseController(w).Hijack() // HTTP/1.1 allows it
	defer client.Close()
	fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	_, _ = io.Copy(client, server)
}

// lane returns an exporter for the receiver under a name.
func (o *office) lane(t *testing.T, name string, networks ...string) *Exporter {
	s := Defaults()
	s.URL = strings.Replace(o.receiver.URL, "127.0.0.1", name, 1) + "/usage"
	s.Networks = networks
	e := connect(t, s)
	t.Cleanup(func() { e.Close() })
	return e
}

func deliverOne(t *testing.T, e *Exporter) exporter.Outcome {
	return e.Deliver(t.Context(), []machine.Item{newItem("{}")})[0]
}

func TestWhoIsCalledThroughTheProxy(t *testing.T) {
	for _, scheme := range []string{"https", "http"} {
		for name, tt := range map[string]struct {
			host     string
			networks []string
			code     string // of a failure
			proxied  bool
		}{
			"a name that only the proxy knows": {host: outsideName, proxied: true},
			"an address within networks":       {host: insideName, networks: []string{"127.0.0.1/32"}},
			"another private address":          {host: insideName, code: "address_not_allowed"},
		} {
			t.Run(scheme+"/"+name, func(t *testing.T) {
				o := newOffice(t, scheme)
				e := o.lane(t, tt.host, tt.networks...)
				got, arrives := deliverOne(t, e), tt.code == ""
				if arrives && got.Kind != exporter.Accepted || !arrives && (got.Code != tt.code || got.Cost != machine.Unsent) {
					t.Errorf("got %+v", got)
				}
				if found := e.Check(t.Context())[0]; (found.Severity == exporter.OK) != arrives {
					t.Errorf("the check finds %+v", found)
				}
				if (o.received.Load() == 1) != arrives || (o.proxied.Load() > 0) != tt.proxied {
					t.Errorf("the receiver got %d items, and the proxy %d requests", o.received.Load(), o.proxied.Load())
				}
			})
		}
	}
}

// The test only reads addresses: if it dialled them, a broken guard would let it out.
func TestAddressesThatAreLeftToTheProxy(t *testing.T) {
	allowed := networks{netip.MustParsePrefix("10.1.0.0/16")}
	for texts, want := range map[string]string{
		"": "proxy", "1.1.1.1 2606:4700::1111": "proxy", "::ffff:10.1.2.3": "direct", "1.1.1.1 10.1.2.3": "direct",
		"10.2.0.1": "refused", "1.1.1.1 ::ffff:10.2.0.1": "refused",
	} {
		var addresses []netip.Addr
		for text := range strings.FieldsSeq(texts) {
			addresses = append(addresses, netip.MustParseAddr(text))
		}
		got := "direct"
		if proxied, err := allowed.leavesToProxy(addresses); err != nil {
			got = "refused"
		} else if proxied {
			got = "proxy"
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", texts, got, want)
		}
	}
}

// net/http reads the variables once, so the test needs a process of its own.
func TestProxyOfTheEnvironment(t *testing.T) {
	const child = "WEIR_TEST_OWN_PROCESS"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = []string{child + "=1"}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	o := newOffice(t, "https")
	t.Setenv("HTTPS_PROXY", o.proxy.URL)
	t.Setenv("NO_PROXY", "exempt.test")
	http.DefaultTransport.(*http.Transport).Proxy = http.ProxyFromEnvironment // as outside tests
	if got := deliverOne(t, o.lane(t, "exempt.test")); !strings.Contains(got.Detail, "no such host") || o.proxied.Load() != 0 {
		t.Errorf("in NO_PROXY: got %+v, and %d requests at the proxy", got, o.proxied.Load())
	}
	if got := deliverOne(t, o.lane(t, outsideName)); got.Kind != exporter.Accepted || o.received.Load() != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestTroubleOfTheProxyIsNamed(t *testing.T) {
	for _, tt := range []struct {
		scheme string
		status int32 // 0: the proxy is down
		cost   machine.Cost
		advice string
	}{
		{"https", 0, machine.Unsent, "through the proxy 127.0.0.1:"},
		{"https", 403, machine.Unsent, "NO_PROXY"},
		{"https", 407, machine.Unsent, "HTTPS_PROXY"},
		{"http", 407, machine.Waived, "HTTP_PROXY"},
	} {
		t.Run(fmt.Sprint(tt.scheme, tt.status), func(t *testing.T) {
			o := newOffice(t, tt.scheme)
			o.refusal.Store(tt.status)
			if tt.status == 0 {
				o.proxy.Close()
			}
			e := o.lane(t, outsideName)
			got, found := deliverOne(t, e), e.Check(t.Context())[0]
			if got.Kind != exporter.Retry || got.Cost != tt.cost || !strings.Contains(got.Detail, "proxy") {
				t.Errorf("got %+v", got)
			}
			if found.Severity != exporter.Error || !strings.Contains(found.What+found.Fix, tt.advice) {
				t.Errorf("the check finds %+v", found)
			}
			said := fmt.Sprint(got, found)
			for _, secret := range e.transport.proxySecrets() {
				if strings.Contains(said, secret) {
					t.Errorf("the proxy's password is in %s", said)
				}
			}
		})
	}
}

// Calls share a look-up, and one that fails doesn't hand a private receiver's items to the proxy.
func TestFailingNameServerOpensNoWayThroughTheProxy(t *testing.T) {
	o := newOffice(t, "http")
	e := o.lane(t, insideName)
	deliverOne(t, e)
	asked := o.names.Questions.Load()
	if deliverOne(t, e); o.names.Questions.Load() != asked {
		t.Error("the second call has looked the name up again")
	}
	o.names.Fails.Store(true)
	cache := e.transport.receiver
	cache.last.Store(&lookup{addresses: cache.known(), ended: time.Now().Add(-addressLife)})
	_, _, _ = cache.lookups.Do("", cache.refresh)
	if got := deliverOne(t, e); got.Code != "address_not_allowed" || o.proxied.Load() != 0 || o.names.Questions.Load() == asked {
		t.Errorf("got %+v, and %d requests at the proxy", got, o.proxied.Load())
	}
}
