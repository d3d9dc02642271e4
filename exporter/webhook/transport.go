package webhook

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/internal/base/dial"
	"github.com/weir-relay/weir/internal/base/transmit"
)

const (
	// keepIdle is how long a connection is kept without a call. Common servers close idle ones after 5 seconds, and a call
	// that crosses with the close would be lost.
	keepIdle  = 4 * time.Second
	dialTime  = 5 * time.Second // for each address, once the name is looked up
	maxHeader = 64 << 10        // of a response
)

// transport takes requests to the receiver: directly, or through the proxy that the environment names for its URL.
type transport struct {
	allowed networks
	direct  *transmit.Pool // checks each address that it dials

	// Without a proxy, these are nil.
	proxy    *url.URL
	proxied  *transmit.Pool // dials only the proxy, wherever that is
	receiver *addressCache
}

func newTransport(s *Settings) (*transport, error) {
	allowed, err := parseNetworks(s.Networks)
	if err != nil {
		return nil, err
	}
	target, err := url.Parse(s.URL)
	if err != nil {
		return nil, err
	}
	model := transmit.NewTransport(cmp.Or(s.Concurrency, transmit.Shared), keepIdle)
	model.TLSHandshakeTimeout = dialTime
	model.MaxResponseHeaderBytes = maxHeader
	model.DisableCompression = true // a small response may unpack to a huge one

	direct := model.Clone()
	direct.Proxy = nil
	direct.DialContext = dial.AfterLookup(&net.Dialer{Timeout: dialTime, ControlContext: allowed.control})
	t := &transport{allowed: allowed, direct: transmit.NewPool(direct)}
	if model.Proxy == nil {
		return t, nil
	}
	t.proxy, err = model.Proxy(&http.Request{URL: target})
	if err != nil || t.proxy == nil {
		return t, err
	}
	model.Proxy = http.ProxyURL(t.proxy)
	model.DialContext = dial.AfterLookup(&net.Dialer{Timeout: dialTime})
	model.OnProxyConnectResponse = checkTunnel
	t.proxied = transmit.NewPool(model)
	t.receiver = &addressCache{host: target.Hostname()}
	return t, nil
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	proxied, err := t.usesProxy(r.Context())
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	}
	if !proxied {
		return t.direct.RoundTrip(r)
	}
	response, err := t.proxied.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("through the proxy %s: %w", t.proxy.Host, err)
	}
	return response, nil
}

func (t *transport) usesProxy(ctx context.Context) (bool, error) {
	if t.proxy == nil {
		return false, nil
	}
	addresses, err := t.receiver.get(ctx)
	if err != nil {
		return false, err
	}
	return t.allowed.leavesToProxy(addresses)
}

// proxySecrets returns the proxy's password, also as a request has it.
func (t *transport) proxySecrets() []string {
	if t.proxy == nil || t.proxy.User == nil {
		return nil
	}
	password, _ := t.proxy.User.Password()
	return []string{password, base64.StdEncoding.EncodeToString([]byte(t.proxy.User.Username() + ":" + password))}
}

// CloseIdleConnections closes the connections that have no request.
func (t *transport) CloseIdleConnections() {
	t.direct.CloseIdleConnections()
	if t.proxied != nil {
		t.proxied.CloseIdleConnections()
	}
}

// mendProxyLogin is the advice for the status 407.
const mendProxyLogin = "put the proxy's user and password into HTTPS_PROXY or HTTP_PROXY, as in http://user:password@host:port"

// checkTunnel says why a proxy has opened no tunnel. net/http would report only a word such as "Forbidden".
func checkTunnel(_ context.Context, _ *url.URL, connect *http.Request, response *http.Response) error {
	switch response.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusProxyAuthRequired:
		return fmt.Errorf("it responds with 407: %s", mendProxyLogin)
	}
	return fmt.Errorf("it responds with %d when asked for %s: let the proxy reach that host, or add the host to NO_PROXY",
		response.StatusCode, connect.Host)
}
