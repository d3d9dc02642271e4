package daemon

import (
	"bytes"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file decides what http.listen, which has no login, tells other hosts: figures and weir's own words, but no
// customer, account, address or error text.

// fromThisHost reports whether a program on this host has made the request for itself. A reverse proxy connects from
// this host too, so any sign of one counts: a header that it adds, the port that its client asked for, or HTTP/1.0, which
// is all that shows an nginx with its defaults.
func fromThisHost(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if !ok || err != nil || peer.Addr().Unmap() != local.AddrPort().Addr().Unmap() && !peer.Addr().IsLoopback() {
		return false
	}
	for name := range r.Header {
		if slices.ContainsFunc(proxyHeaders, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			return false
		}
	}
	_, port, _ := net.SplitHostPort(r.Host)
	return port == strconv.Itoa(local.Port) && r.ProtoAtLeast(1, 1)
}

// proxyHeaders are the beginnings of the headers that proxies add.
var proxyHeaders = []string{"Forwarded", "X-Forwarded-", "X-Real-Ip", "X-Envoy-", "Via"}

// unavailable responds with 503. Only this host learns why.
func unavailable(w http.ResponseWriter, r *http.Request, err error) {
	why := "not ok: weir status and the relay's log say why"
	if fromThisHost(r) {
		why = err.Error()
	}
	http.Error(w, why, http.StatusServiceUnavailable)
}

// writeStatus responds with as much of a status as the request may see.
func writeStatus(w http.ResponseWriter, r *http.Request, status any) {
	if fromThisHost(r) {
		writeJSON(w, status)
		return
	}
	var tree any
	text, err := json.Marshal(status)
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		err = decoder.Decode(&tree)
	}
	if err != nil {
		unavailable(w, r, err)
		return
	}
	shown, _ := publicPart("", tree)
	writeJSON(w, shown)
}

var (
	// publicTexts are the fields whose texts other hosts see, besides times. So a new text is private until it is listed.
	publicTexts = []string{
		"database", "owner", "version", "name", "lane", "unserved_lanes", "type", "order", "mode", "kind", "paused", "step", "outcome",
		"at", "received", "confirmed", "server_end",
	}
	// privateFields are left out whole: they are about customers or accounts, also in their keys.
	privateFields = []string{"isolated_longest", "place", "keys", "meters"}
)

// publicPart returns what other hosts see of the decoded JSON of a field, and whether they see the field at all.
func publicPart(field string, value any) (any, bool) {
	switch v := value.(type) {
	case string:
		_, err := time.Parse(time.RFC3339, v)
		return v, err == nil || slices.Contains(publicTexts, field)
	case []any:
		shown := []any{}
		for _, element := range v {
			if part, ok := publicPart(field, element); ok {
				shown = append(shown, part)
			}
		}
		return shown, !slices.Contains(privateFields, field)
	case map[string]any:
		shown := map[string]any{}
		for name, member := range v {
			if part, ok := publicPart(name, member); ok {
				shown[name] = part
			}
		}
		return shown, !slices.Contains(privateFields, field)
	}
	return value, true
}
