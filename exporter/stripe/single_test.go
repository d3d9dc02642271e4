package stripe

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// way is a way to send an item, and Stripe's response if it accepts it.
type way struct {
	name   string
	stream bool
	item   func(ref string) machine.Item
	taken  string
}

var ways = []way{
	{"event", false, newItem, `{"object":"billing.meter_event","identifier":"IDENTIFIER"}`},
	{"batch", true, newItem, `{}`},
	{"cancellation", false, func(ref string) machine.Item {
		return newCancel(ref, identifierOf(ref), fmt.Sprintf(`,"received_at":%d`, time.Now().Unix()))
	}, `{"object":"billing.meter_event_adjustment","cancel":{"identifier":"IDENTIFIER"}}`},
}

func identifierOf(ref string) string {
	item := newItem(ref)
	return item.Identifier()
}

// refusals are responses to a second request. Each would give an attempt back, or mean that nothing was billed.
var refusals = map[int]string{
	429: refusal("rate_limit", "slow down"),
	401: refusal("api_key_expired", "Expired API Key provided"),
	403: refusal("", "no permission"),
	400: refusal("", "Something new."),
}

// unlucky is a Stripe that accepts an event, loses the connection, and refuses the event if it comes again.
type unlucky struct {
	way
	refusal int

	mu      sync.Mutex
	arrived int // requests with the second item
}

var identifiers = regexp.MustCompile("weir_[0-9a-f]{64}")

// response returns the response to a request. Status 0 means that the connection is lost.
func (u *unlucky) answer(body string) (status int, text string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	identifier := identifiers.FindString(body)
	switch {
	case identifier == "":
		return 200, fmt.Sprintf(`{"authentication_token":"t","created":%q,"expires_at":%q}`,
			time.Now().Format(time.RFC3339), time.Now().Add(time.Hour).Format(time.RFC3339))
	case identifier != identifierOf("second"):
		return 200, strings.ReplaceAll(u.taken, "IDENTIFIER", identifier)
	}
	if u.arrived++; u.arrived == 1 {
		return 0, ""
	}
	return u.refusal, refusals[u.refusal]
}

// check sends an item on a connection that was used before.
func (u *unlucky) check(t *testing.T, url string, transport http.RoundTripper) {
	t.Helper()
	sender := newExporter(t, url, func(c *Config) { c.Stream, c.Transport = u.stream, transport }).Sender()
	if o := sender.Deliver(t.Context(), []machine.Item{u.item("first")}); o[0].Kind != exporter.Accepted {
		t.Fatalf("before the loss: outcome %+v", o[0])
	}
	o := sender.Deliver(t.Context(), []machine.Item{u.item("second")})[0]
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.arrived != 1 {
		t.Errorf("the request arrived %d times, want once", u.arrived)
	}
	if o.Kind != exporter.Retry || o.Cost == machine.Unsent {
		t.Errorf("outcome %+v: want a retry whose horizon runs, since the event was taken", o)
	}
}

// each runs a test for every way to send and every refusal.
func each(t *testing.T, name string, run func(*testing.T, *unlucky)) {
	for _, w := range ways {
		for status := range refusals {
			t.Run(fmt.Sprint(name, "/", w.name, "/", status), func(t *testing.T) {
				t.Parallel()
				run(t, &unlucky{way: w, refusal: status})
			})
		}
	}
}

// Nothing but weir repeats a request, so that a response is the response to all that was sent.
func TestOneTransmission(t *testing.T) {
	for name, lose := range map[string]http.HandlerFunc{
		"closed":              cuts("", false),
		"reset":               cuts("", true),
		"reset in the status": cuts("HTTP/1.1 2", true),
		"closed in the body":  cuts("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{", false),
	} {
		each(t, name, func(t *testing.T, u *unlucky) {
			server := newServer(t, func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				status, text := u.answer(string(body))
				if status == 0 {
					lose(w, r)
					return
				}
				w.WriteHeader(status)
				io.WriteString(w, text) //nolint:errcheck // the client sees it
			})
			u.check(t, server.URL, nil)
		})
	}
}

// In HTTP/2, a server has more ways to allow a repetition, even of a request that it has processed.
func TestOneTransmissionHTTP2(t *testing.T) {
	for name, lose := range map[string]func(c wire2, stream uint32) (more bool){
		"closed":             func(wire2, uint32) bool { return false },
		"stream refused":     func(c wire2, stream uint32) bool { c.reset(stream, refusedStream); return true },
		"protocol error":     func(c wire2, stream uint32) bool { c.reset(stream, protocolError); return true },
		"going away":         func(c wire2, stream uint32) bool { c.goAway(stream - 2); return true },
		"going away, closed": func(c wire2, stream uint32) bool { c.goAway(stream); return false },
	} {
		each(t, name, func(t *testing.T, u *unlucky) {
			server := newServer2(t, func(c wire2, stream uint32, body string) bool {
				status, text := u.answer(body)
				if status == 0 {
					return lose(c, stream)
				}
				c.answer(stream, strconv.Itoa(status), text)
				return true
			})
			u.check(t, server.URL, speaking2(server))
		})
	}
}

// A server closes each connection after its response, without announcing it. The next call may be lost, or
// use a new connection; it never arrives twice.
func TestIdleConnectionsClose(t *testing.T) {
	var mu sync.Mutex
	arrived := map[string]int{}
	server := newServer(t, func(w http.ResponseWriter, r *http.Request) {
		r.ParseForm() //nolint:errcheck // our own request
		body := `{"object":"billing.meter_event","identifier":"` + r.PostForm.Get("identifier") + `"}`
		mu.Lock()
		arrived[r.PostForm.Get("identifier")]++
		mu.Unlock()
		cuts(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body), false)(w, r)
	})
	e := newExporter(t, server.URL, nil)
	for i := range 200 {
		item := newItem(fmt.Sprint(i))
		o := deliverOne(t, e, item)
		mu.Lock()
		n := arrived[item.Identifier()]
		mu.Unlock()
		if n > 1 || o.Kind == exporter.Accepted && n != 1 || o.Cost == machine.Unsent && n > 0 {
			t.Fatalf("item %d arrived %d times: outcome %+v", i, n, o)
		}
	}
}
