package wire

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Response is the sandbox's response to a call, before faults delay, replace or truncate it.
type Response struct {
	Status int
	Body   []byte
	Event  *metering.Event // set instead of Body if one event was accepted; Render encodes it

	HTML        bool
	Reason      string        // Stripe-Rate-Limited-Reason
	RetryAfter  time.Duration // Retry-After; omitted if zero
	ShouldRetry string        // Stripe-Should-Retry; omitted if empty

	Keep     bool   // save it under the Idempotency-Key
	Replayed bool   // it was saved under the Idempotency-Key
	Original uint64 // number of the first request with this response, if replayed
}

// Object returns a 200 with a value as JSON. It is slow, so not for events.
func Object(v any) *Response {
	body, err := json.Marshal(v)
	if err != nil {
		return Internal()
	}
	return &Response{Status: http.StatusOK, Body: body, Keep: true}
}

// Write sends the response with Stripe's headers.
func (c *Call) Write(w http.ResponseWriter, r *Response) {
	c.setHeaders(w.Header(), r)
	body := c.Render(r)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(r.Status)
	w.Write(body) //nolint:errcheck // the client has gone
}

// Render returns the response's body.
func (c *Call) Render(r *Response) []byte {
	if r.Event == nil {
		return r.Body
	}
	return c.appendEvent(make([]byte, 0, 384), c.World.Accepted(r.Event))
}

func (c *Call) setHeaders(h http.Header, r *Response) {
	h.Set("Content-Type", "application/json")
	if r.HTML {
		h.Set("Content-Type", "text/html; charset=utf-8")
		return // a proxy's response has no request id
	}
	if r.Status == http.StatusUnauthorized {
		h.Set("Www-Authenticate", `Basic realm="Stripe"`)
	}
	id := RequestID(c.Number)
	h.Set("Request-Id", id)
	if v := c.Request.Header.Get("Stripe-Version"); v != "" {
		h.Set("Stripe-Version", v)
	}
	if c.IdempotencyKey != "" {
		h.Set("Idempotency-Key", c.IdempotencyKey)
		h.Set("Original-Request", id)
	}
	if r.Replayed {
		h.Set("Idempotent-Replayed", "true")
		h.Set("Original-Request", RequestID(r.Original))
	}
	if r.Reason != "" {
		h.Set("Stripe-Rate-Limited-Reason", r.Reason)
	}
	if r.RetryAfter > 0 {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(r.RetryAfter.Seconds()))))
	}
	if r.ShouldRetry != "" {
		h.Set("Stripe-Should-Retry", r.ShouldRetry)
	}
}

// RequestID formats a request's number like Stripe: req_ and 14 letters or digits.
func RequestID(n uint64) string {
	const alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	b := [18]byte{'r', 'e', 'q', '_'}
	n *= 0x9E3779B97F4A7C15 // odd, so that different numbers get different ids
	for i := len(b) - 1; i >= 4; i-- {
		b[i] = alphabet[n%uint64(len(alphabet))]
		n /= uint64(len(alphabet))
	}
	return string(b[:])
}

func (c *Call) appendEvent(b []byte, e metering.Accepted) []byte {
	object, at := "billing.meter_event", appendTimeV1
	if c.Version == 2 {
		object, at = "v2.billing.meter_event", appendTimeV2
	}
	b = appendField(append(b, '{'), "object", object)
	b = at(append(b, `,"created":`...), e.Created)
	b = appendField(append(b, ','), "event_name", e.EventName)
	b = appendField(append(b, ','), "identifier", e.Identifier)
	b = strconv.AppendBool(append(b, `,"livemode":`...), c.World.Live)
	b = append(b, `,"payload":{`...)
	for i, f := range e.Payload {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(append(appendString(b, f.Key), ':'), f.Value)
	}
	return append(at(append(b, `},"timestamp":`...), e.Timestamp), '}')
}

func appendTimeV1(b []byte, t time.Time) []byte { return strconv.AppendInt(b, t.Unix(), 10) }
func appendTimeV2(b []byte, t time.Time) []byte { return t.AppendFormat(b, `"`+TimeV2+`"`) }

// The values of Error.Type.
const (
	TypeInvalidRequest = "invalid_request_error"
	TypeIdempotency    = "idempotency_error"
	TypeAPI            = "api_error"
)

// Error is the content of a refusal. The body omits empty fields.
type Error struct{ Type, Code, Message, Param string }

// Refuse returns a refusal before execution, which Stripe doesn't save under the Idempotency-Key.
func Refuse(status int, shouldRetry string, e Error) *Response {
	b := append(make([]byte, 0, 256), `{"error":{`...)
	if e.Code != "" {
		b = append(appendField(b, "code", e.Code), ',')
		b = append(appendField(b, "doc_url", "https://stripe.com/docs/error-codes/"+strings.ReplaceAll(e.Code, "_", "-")), ',')
	}
	b = appendField(b, "message", e.Message)
	if e.Param != "" {
		b = appendField(append(b, ','), "param", e.Param)
	}
	if e.Type != "" {
		b = appendField(append(b, ','), "type", e.Type)
	}
	return &Response{Status: status, Body: append(b, '}', '}'), ShouldRetry: shouldRetry}
}

// Invalid refuses a parameter.
func Invalid(param, code, format string, args ...any) *Response {
	return Refuse(http.StatusBadRequest, "false", Error{TypeInvalidRequest, code, fmt.Sprintf(format, args...), param})
}

// Missing refuses a call that lacks a parameter.
func Missing(param string) *Response {
	return Invalid(param, "parameter_missing", "Missing required param: %s.", param)
}

// Unknown refuses a parameter that the endpoint doesn't have.
func Unknown(param string) *Response {
	return Invalid(param, "parameter_unknown", "Received unknown parameter: %s", param)
}

// Problem returns the response for a problem of the ledger, nil for nil.
func Problem(p *metering.Problem) *Response {
	if p == nil {
		return nil
	}
	r := Invalid(p.Param, p.Code, "%s", p.Message)
	if p.Code == metering.CodeMissing {
		r.Status = http.StatusNotFound
	}
	return r
}

// Internal returns Stripe's 500, which is saved under the Idempotency-Key.
func Internal() *Response {
	r := Refuse(http.StatusInternalServerError, "", Error{
		Type: TypeAPI, Message: "An error occurred internally with this request. It is not known whether it took effect.",
	})
	r.Keep = true
	return r
}

// RateLimit refuses a call above a limit.
func RateLimit(reason string, retryAfter time.Duration) *Response {
	r := Refuse(http.StatusTooManyRequests, "", Error{
		Type: TypeInvalidRequest, Code: "rate_limit",
		Message: "Request rate limit exceeded. You can learn more about rate limits here https://stripe.com/docs/rate-limits.",
	})
	r.Reason, r.RetryAfter = reason, retryAfter
	return r
}

// LockTimeout refuses a call whose object is locked by another one.
func LockTimeout() *Response {
	return Refuse(http.StatusTooManyRequests, "true", Error{
		Type: TypeInvalidRequest, Code: "lock_timeout",
		Message: "This object cannot be accessed right now because another API request or Stripe process is currently accessing it.",
	})
}

// Conflict refuses a second call at the same time.
func (c *Call) Conflict() *Response {
	e := Error{Type: TypeInvalidRequest, Message: "Too many concurrent requests for this customer and meter. Send one at a time."}
	if c.Version == 2 {
		e.Code = "too_many_concurrent_requests"
	}
	return Refuse(http.StatusConflict, "true", e)
}
