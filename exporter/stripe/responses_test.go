package stripe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/machine"
)

// instant is a Stripe without a network that accepts one identifier.
type instant struct{ identifier string }

func (s instant) RoundTrip(r *http.Request) (*http.Response, error) {
	body := `{"object":"billing.meter_event","identifier":"` + s.identifier + `","livemode":false}`
	return &http.Response{StatusCode: 200, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

// responds returns a handler with a fixed response. IDENTIFIER in the body is replaced by the request's.
func responds(status int, body string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r.ParseForm() //nolint:errcheck // our own request
		w.Header().Set("Content-Type", "application/json")
		for i := 0; i < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		w.WriteHeader(status)
		io.WriteString(w, strings.ReplaceAll(body, "IDENTIFIER", r.PostForm.Get("identifier"))) //nolint:errcheck // the client sees it
	}
}

// refusal is an error body of Stripe's v1.
func refusal(code, message string) string {
	if code == "" {
		return fmt.Sprintf(`{"error":{"message":%q,"type":"invalid_request_error"}}`, message)
	}
	return fmt.Sprintf(`{"error":{"code":%q,"message":%q,"type":"invalid_request_error"}}`, code, message)
}

// cuts returns a handler that reads the request, writes text, and ends the connection.
func cuts(text string, reset bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body) //nolint:errcheck // our own request
		conn, _, err := w.(http.Hijacker).Hijack()
		if err != nil {
			return
		}
		io.WriteString(conn, text) //nolint:errcheck // about to be closed
		if tcp, ok := conn.(*net.TCPConn); ok && reset {
			tcp.SetLinger(0) //nolint:errcheck // RST
		}
		conn.Close()
	}
}

const html = "<html><head><title>502 Bad Gateway</title></head></html>"

// want is an outcome with the least delay in After; jitter adds up to a quarter.
type want = exporter.Outcome

func retry(s exporter.Health, c machine.Cost, code string, least time.Duration) want {
	return want{Kind: exporter.Retry, Health: s, Cost: c, Code: code, After: least}
}

// toAll is an outcome that asks all customers for fewer calls, and to wait.
func toAll(o want, pause time.Duration) want {
	o.Pause, o.All = pause, true
	return o
}

func final(k exporter.Kind, code string) want { return want{Kind: k, Code: code} }

const (
	healthy       = exporter.Healthy
	unreachable   = exporter.Unreachable
	blocked       = exporter.Blocked
	rateLimited   = exporter.RateLimited
	noCredentials = exporter.Unauthorized
	busy          = exporter.Busy
)

// What every response means, from Stripe or from something in front of it, and what none means.
var answerTests = []struct {
	name  string
	serve http.HandlerFunc
	rule  string
	want  want
}{
	// Taken.
	{"200", responds(200, `{"object":"billing.meter_event","identifier":"IDENTIFIER"}`), "created", final(exporter.Accepted, "created")},
	{"duplicate as v1 says it", responds(400, refusal("", "An event already exists with identifier IDENTIFIER."), "Stripe-Should-Retry", "false"),
		"taken earlier", final(exporter.Accepted, "duplicate")}, // a duplicate is a success
	{"duplicate with v2's code", responds(400, refusal("duplicate_meter_event", "A meter event with a duplicate identifier has already been submitted.")),
		"taken earlier", final(exporter.Accepted, "duplicate")},
	{"duplicate of somebody else's", responds(400, refusal("", "An event already exists with identifier weir_00.")),
		"refused", final(exporter.Quarantined, "http_400")},
	{"duplicate's text with another status", responds(402, refusal("", "An event already exists with identifier IDENTIFIER.")),
		"refused", final(exporter.Quarantined, "http_402")},

	{"cancelled before, which makes no event", responds(400, refusal("", "The event with identifier IDENTIFIER has already been cancelled.")),
		"refused", final(exporter.Quarantined, "http_400")},

	// Unreadable success.
	{"200 empty", responds(200, ""), "unreadable success: the next attempt shows whether it is one", retry(unreachable, machine.Counted, "unreadable", 0)},
	{"200 html", responds(200, html), "a page or a redirect instead of a response", retry(blocked, machine.Counted, "unreadable", 0)},
	{"200 other object", responds(200, `{}`), "unreadable success: the next attempt shows whether it is one", retry(unreachable, machine.Counted, "unreadable", 0)},
	{"200 other event", responds(200, `{"object":"billing.meter_event","identifier":"weir_00"}`),
		"unreadable success: the next attempt shows whether it is one", retry(unreachable, machine.Counted, "unreadable", 0)},
	{"200 cut short", cuts("HTTP/1.1 200 OK\r\nContent-Length: 400\r\n\r\n{\"object\":", false),
		"unreadable success: the next attempt shows whether it is one", retry(unreachable, machine.Counted, "unreadable", 0)},
	{"307", responds(307, "", "Location", "https://elsewhere.invalid/"),
		"a page or a redirect instead of a response", retry(blocked, machine.Counted, "unreadable", 0)},

	// Not Stripe's error.
	{"400 html", responds(400, html), "a proxy or firewall refuses the content", retry(blocked, machine.Counted, "http_400", 0)},
	{"403 html", responds(403, html), "a proxy or firewall refuses the content", retry(blocked, machine.Counted, "http_403", 0)},
	{"502 html", responds(502, html), "not Stripe's error: trouble of a gateway, or a truncated body", retry(unreachable, machine.Counted, "http_502", 0)},
	{"400 in a gateway's words", responds(400, `{"error":{"message":"upstream closed"}}`),
		"a proxy or firewall refuses the content", retry(blocked, machine.Counted, "http_400", 0)},
	{"403 in a gateway's words", responds(403, `{"error":{"message":"blocked"}}`),
		"a proxy or firewall refuses the content", retry(blocked, machine.Counted, "http_403", 0)},
	{"400 cut short", cuts("HTTP/1.1 400 Bad Request\r\nContent-Length: 400\r\n\r\n{\"error\":{\"mess", false),
		"a proxy or firewall refuses the content", retry(blocked, machine.Counted, "http_400", 0)},
	{"400 with an error that isn't an object", responds(400, `{"error":"invalid_grant"}`),
		"a proxy or firewall refuses the content", retry(blocked, machine.Counted, "http_400", 0)},
	{"400 with an empty error", responds(400, `{"error":{}}`), "a proxy or firewall refuses the content", retry(blocked, machine.Counted, "http_400", 0)},
	{"429 html", responds(429, html), "too many requests, but not Stripe's error", toAll(retry(rateLimited, machine.Waived, "http_429", 30*time.Second), 0)},

	// Stripe's trouble.
	{"500", responds(500, refusal("", "An unknown error occurred")), "Stripe's trouble", retry(unreachable, machine.Counted, "http_500", 0)},
	{"500 Should-Retry false", responds(500, refusal("", "An unknown error occurred"), "Stripe-Should-Retry", "false"),
		"Stripe's trouble", retry(unreachable, machine.Counted, "http_500", 30*time.Second)},
	{"503 Retry-After", responds(503, refusal("", "down"), "Retry-After", "120"), "Stripe's trouble", retry(unreachable, machine.Counted, "http_503", 2*time.Minute)},
	{"503 Retry-After a year", responds(503, refusal("", "down"), "Retry-After", "31536000"), "Stripe's trouble", retry(unreachable, machine.Counted, "http_503", time.Hour)},
	{"503 Retry-After nonsense", responds(503, refusal("", "down"), "Retry-After", "-5"), "Stripe's trouble", retry(unreachable, machine.Counted, "http_503", 0)},

	{"400 api_error", responds(400, `{"error":{"message":"Something went wrong on our end","type":"api_error"}}`),
		"Stripe's trouble", retry(unreachable, machine.Counted, "http_400", 0)},

	// The lane's trouble.
	{"401", responds(401, refusal("", "Invalid API Key provided: sk_test_****weir")), "credentials refused", retry(noCredentials, machine.Unsent, "http_401", 0)},
	{"401 expired", responds(401, refusal("api_key_expired", "Expired API Key provided")), "credentials refused", retry(noCredentials, machine.Unsent, "api_key_expired", 0)},
	{"403", responds(403, refusal("", "The provided key does not have the required permissions")), "credentials refused", retry(noCredentials, machine.Unsent, "http_403", 0)},
	{"400 account", responds(400, refusal("testmode_charges_only", "activate your account")), "credentials refused", retry(noCredentials, machine.Unsent, "testmode_charges_only", 0)},
	{"404 no such endpoint", responds(404, refusal("", "Unrecognized request URL (POST: /v1/billing/meter_events).")),
		"no such endpoint: the URL is wrong", retry(unreachable, machine.Unsent, "http_404", 0)},

	// Not now.
	{"429 global", responds(429, refusal("rate_limit", "Request rate limit exceeded."), "Stripe-Rate-Limited-Reason", "global-rate"),
		"too many requests", toAll(retry(rateLimited, machine.Unsent, "rate_limit", 30*time.Second), 0)},
	{"429 endpoint, Retry-After", responds(429, refusal("rate_limit", "Request rate limit exceeded."), "Stripe-Rate-Limited-Reason", "endpoint-rate", "Retry-After", "7"),
		"too many requests", toAll(retry(rateLimited, machine.Unsent, "rate_limit", 7*time.Second), 7*time.Second)},
	{"429 bare", responds(429, refusal("", "slow down")), "too many requests", retry(rateLimited, machine.Unsent, "http_429", 30*time.Second)},
	{"429 lock timeout", responds(429, refusal("lock_timeout", "This object cannot be accessed right now"), "Stripe-Should-Retry", "true"),
		"this customer's meter is busy", retry(busy, machine.Unsent, "lock_timeout", 0)},
	{"429 resource-specific", responds(429, refusal("rate_limit", "one at a time"), "Stripe-Rate-Limited-Reason", "resource-specific"),
		"this customer's meter is busy", retry(busy, machine.Unsent, "rate_limit", 0)},
	{"429 endpoint-concurrency", responds(429, refusal("rate_limit", "one at a time"), "Stripe-Rate-Limited-Reason", "endpoint-concurrency"),
		"this customer's meter is busy", retry(busy, machine.Unsent, "rate_limit", 0)},
	{"409", responds(409, refusal("", "concurrent requests")), "another attempt is in flight", retry(busy, machine.Waived, "http_409", 0)},
	{"409 key in use", responds(409, refusal("idempotency_key_in_use", "another request")), "another attempt is in flight", retry(busy, machine.Waived, "idempotency_key_in_use", 0)},
	{"400 key mismatch", responds(400, `{"error":{"message":"Keys for idempotent requests…","type":"idempotency_error"}}`),
		"Idempotency-Key used for something else", retry(healthy, machine.Counted, "http_400", 0)},

	// Nothing that refuses an event.
	{"408", responds(408, refusal("", "Request timeout")),
		"not a status of Stripe's refusals: something in front of it may have timed out", retry(healthy, machine.Counted, "http_408", 0)},
	{"424", responds(424, refusal("", "External dependency failed")),
		"not a status of Stripe's refusals: something in front of it may have timed out", retry(healthy, machine.Counted, "http_424", 0)},

	// Refused for a known reason.
	{"35 days", responds(400, refusal("", "The event timestamp cannot be more than 35 days in past. Expected a timestamp greater than or equal to 1700000000.")),
		"too late", final(exporter.Rejected, "timestamp_too_far_in_past")},
	{"35 days by code", responds(400, refusal("timestamp_too_far_in_past", "…")), "too late", final(exporter.Rejected, "timestamp_too_far_in_past")},
	{"on a test clock", responds(400, refusal("", "The event timestamp cannot be in future.")),
		"too early by Stripe's clock", retry(healthy, machine.Counted, "timestamp_in_future", time.Minute)},
	{"ahead of its clock, in other words", responds(400, refusal("", "Not yet."), "Date", time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat)),
		"refused, and dated after Stripe's clock", retry(healthy, machine.Unsent, "timestamp_in_future", time.Minute)},
	{"5 minutes", responds(400, refusal("", "The event timestamp cannot be more than 5 minutes in the future.")),
		"too early by Stripe's clock", retry(healthy, machine.Counted, "timestamp_in_future", time.Minute)},
	{"15 digits", responds(400, refusal("", "The value in the event payload can have at most 15 digits. Received 1234567890123456.")),
		"too many digits", final(exporter.Rejected, "invalid_value")},
	{"value", responds(400, refusal("meter_event_invalid_value", "…")), "not a value", final(exporter.Rejected, "invalid_value")},
	{"no meter", responds(400, refusal("", `No active meter found for event name "tokens"`)),
		"no active meter: create or reactivate it, and requeue", final(exporter.Quarantined, "meter_inactive")},
	{"no meter, resource_missing", responds(404, refusal("resource_missing", `No active meter found for event name "tokens"`)),
		"no active meter: create or reactivate it, and requeue", final(exporter.Quarantined, "meter_inactive")},
	{"archived meter", responds(400, refusal("archived_meter", "…")), "no active meter: create or reactivate it, and requeue", final(exporter.Quarantined, "meter_inactive")},
	{"customer", responds(400, refusal("resource_missing", "No such customer: 'cus_1'")), "no such customer: create it, and requeue", final(exporter.Quarantined, "customer_not_found")},
	{"customer key", responds(400, refusal("meter_event_no_customer_defined", "…")),
		"the meter reads another key for the customer: correct Config.Meters, and requeue", final(exporter.Quarantined, "no_customer")},
	{"value key", responds(400, refusal("meter_event_value_not_found", "…")),
		"the meter reads another key for the value: correct Config.Meters, and requeue", final(exporter.Quarantined, "no_value")},

	// Refused for any other.
	{"unknown code", responds(400, refusal("missing_dimension_payload_keys", "…")), "refused", final(exporter.Quarantined, "missing_dimension_payload_keys")},
	{"odd code", responds(400, refusal("-Ödd Code!", "…")), "refused", final(exporter.Quarantined, "dd_code")},
	{"no code", responds(400, refusal("", "Something new.")), "refused", final(exporter.Quarantined, "http_400")},
	{"404 resource", responds(404, refusal("resource_missing", "No such thing")), "refused", final(exporter.Quarantined, "resource_missing")},
	{"Should-Retry true", responds(400, refusal("brand_new", "Try again."), "Stripe-Should-Retry", "true"),
		"refused, but Stripe advises a retry", retry(healthy, machine.Counted, "brand_new", 0)},

	// No response.
	{"closed after the request", cuts("", false), "connection lost without a response", retry(unreachable, machine.Counted, "connection_lost", 0)},
	{"reset after the request", cuts("", true), "connection lost without a response", retry(unreachable, machine.Counted, "connection_lost", 0)},
	{"not HTTP", cuts("SSH-2.0-OpenSSH_9.2\r\n", false), "connection lost without a response", retry(unreachable, machine.Counted, "connection_lost", 0)},
	{"hangs", func(_ http.ResponseWriter, r *http.Request) { hang(r) }, "no response in time", retry(unreachable, machine.Counted, "timeout", 0)},
	{"hangs in the body", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "100")
		w.(http.Flusher).Flush()
		hang(r)
	}, "no response in time", retry(unreachable, machine.Counted, "timeout", 0)},
}

// hang keeps a request until its client has gone. The server notices that once the body is read.
func hang(r *http.Request) {
	io.Copy(io.Discard, r.Body) //nolint:errcheck // our own request
	<-r.Context().Done()
}

// exchange is Deliver, and returns the rule that decided.
func exchange(ctx context.Context, t *testing.T, e *Exporter, item machine.Item) (exporter.Outcome, *rule) {
	t.Helper()
	ev, held := e.admit(ctx, &item)
	if held != nil {
		t.Fatalf("not sent: %+v", *held)
	}
	return e.classify(e.send(ctx, &item, ev))
}

// checkOutcome compares an outcome and its rule with those that a case wants.
func checkOutcome(t *testing.T, got exporter.Outcome, by *rule, rule string, want want) {
	t.Helper()
	if by.name != rule {
		t.Errorf("decided by rule %q, want %q", by.name, rule)
	}
	if got.After < want.After || got.After > want.After+want.After/4 {
		t.Errorf("after %v, want %v and up to a quarter", got.After, want.After)
	}
	if (got.Detail == "") != (got.Kind == exporter.Accepted) || len(got.Detail) > sanitize.MaxAnswer {
		t.Errorf("detail %q: need one for everything that isn't accepted, of at most %d bytes", got.Detail, sanitize.MaxAnswer)
	}
	got.After, want.After, got.Detail, got.Ref = 0, 0, "", ""
	if got != want {
		t.Errorf("outcome %+v, want %+v", got, want)
	}
}

// A duplicate is a success. A call ends in time.
func TestResponses(t *testing.T) {
	covered := map[string]bool{}
	for _, tt := range answerTests {
		covered[tt.rule] = true
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			server := newServer(t, tt.serve)
			e := newExporter(t, server.URL, func(c *Config) {
				if strings.HasPrefix(tt.name, "hangs") {
					c.Timeout = 500 * time.Millisecond
				}
			})
			o, by := exchange(t.Context(), t, e, newItem(tt.name))
			checkOutcome(t, o, by, tt.rule, tt.want)
		})
	}
	for _, name := range []string{rules[0].name, rules[1].name, rules[2].name} {
		covered[name] = true // TestNoResponse
	}
	for _, tt := range cancelAnswerTests {
		covered[tt.rule] = true // TestCancelResponses
	}
	for _, r := range rules {
		if !covered[r.name] {
			t.Errorf("no answer is covered by rule %q", r.name)
		}
	}
}

// Nothing reaches Stripe, or the caller gives up.
func TestNoResponse(t *testing.T) {
	const never = "never sent: no name, no route, no handshake, no time"
	unsent := retry(unreachable, machine.Unsent, "unreachable", 0)
	dials := func(dial func(context.Context, string, string) (net.Conn, error)) func(*Config) {
		return func(c *Config) { c.Transport = &http.Transport{DialContext: dial} }
	}
	port, err := postgres.FreePort() // the port of a closed server could go to the next one
	if err != nil {
		t.Fatal(err)
	}
	closed := fmt.Sprint("http://127.0.0.1:", port)
	untrusted := httptest.NewUnstartedServer(http.NotFoundHandler())
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	t.Cleanup(untrusted.Close)
	plaintext := newServer(t, func(http.ResponseWriter, *http.Request) {})

	tests := []struct {
		name   string
		url    string
		config func(*Config)
	}{
		{"connection refused", closed, nil},
		{"untrusted certificate", untrusted.URL, nil},
		{"no TLS", "https" + strings.TrimPrefix(plaintext.URL, "http"), nil},
		{"no such host", "http://stripe.invalid", dials(func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "no such host", Name: "stripe.invalid", IsNotFound: true}}
		})},
		{"no connection in time", "http://stripe.invalid", func(c *Config) {
			c.Timeout = 50 * time.Millisecond
			dials(func(ctx context.Context, _, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() })(c)
		}},
		{"proxy refused", "https://stripe.invalid", func(c *Config) {
			c.Transport = &http.Transport{Proxy: func(*http.Request) (*url.URL, error) { return url.Parse(closed) }}
		}},
		{"proxy refuses CONNECT", "https://stripe.invalid", func(c *Config) {
			c.Transport = &http.Transport{Proxy: func(*http.Request) (*url.URL, error) { return url.Parse(plaintext.URL) }}
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o, by := exchange(t.Context(), t, newExporter(t, tt.url, tt.config), newItem(tt.name))
			checkOutcome(t, o, by, never, unsent)
		})
	}
	t.Run("cancelled before", func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(errors.New("shutdown"))
		o, by := exchange(ctx, t, newExporter(t, plaintext.URL, nil), newItem("x"))
		checkOutcome(t, o, by, "given up before sending", retry(exporter.NotCalled, machine.Unsent, "cancelled", 0))
	})
	t.Run("cancelled after", func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		server := newServer(t, func(_ http.ResponseWriter, r *http.Request) { cancel(errors.New("shutdown")); hang(r) })
		o, by := exchange(ctx, t, newExporter(t, server.URL, nil), newItem("x"))
		checkOutcome(t, o, by, "given up after sending", retry(exporter.NotCalled, machine.Waived, "cancelled", 0))
	})
	t.Run("a transport that can't tell", func(t *testing.T) {
		e := newExporter(t, "http://stripe.invalid", func(c *Config) { c.Transport = broken{} })
		o, by := exchange(t.Context(), t, e, newItem("x"))
		checkOutcome(t, o, by, "connection lost without a response", retry(unreachable, machine.Counted, "connection_lost", 0))
	})
}

type broken struct{}

func (broken) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New("broken") }
