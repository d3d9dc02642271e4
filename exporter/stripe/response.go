package stripe

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// response is all that weir knows about Stripe's response to a call. The rules read nothing else.
type response struct {
	request
	sent      bool // false only if provably none of the request's body was sent
	cancelled bool // the caller gave up before the deadline
	timedOut  bool // the deadline passed
	status    int  // 0 if there was no response
	header    http.Header
	prose     bool      // the body doesn't begin like JSON
	taken     bool      // Stripe has confirmed that it accepted the request
	live      bool      // the response came from live mode; only set if taken
	refusal   *apiError // nil if the body isn't an error of Stripe's
	err       error
}

// kind is the purpose of a request.
type kind uint8

const (
	reporting  kind = iota // one event
	streaming              // a batch of events
	cancelling             // an event's cancellation
	opening                // a session of the stream
)

type request struct {
	kind       kind
	item       int64  // the item's id, for logs
	identifier string // weir's identifier of the item; "" if the request carries several, or none
	timestamp  int64  // of its event, in Unix seconds; 0 if it carries several, or none
}

// ack is the content of a successful response.
type ack struct {
	ours bool // the response refers to what was sent
	live bool // it comes from live mode
}

// apiError is Stripe's own error in a response.
type apiError struct{ kind, code, message string }

// newResponse combines the client's result (got and err) with what the HTTP layer has observed (c). ctx is the call's
// context.
func newResponse(ctx context.Context, r request, c *api.Call, got ack, err error) *response {
	a := &response{
		request:   r,
		sent:      c.Sent,
		cancelled: err != nil && errors.Is(ctx.Err(), context.Canceled),
		timedOut:  err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded),
		status:    c.Status,
		header:    c.Header,
		prose:     c.First != 0 && c.First != '{' && c.First != '[',
		err:       err,
	}
	if a.status >= 400 {
		a.refusal = refusalIn(err)
	} else if err == nil && a.status == http.StatusOK && got.ours {
		a.taken, a.live = true, got.live
	}
	return a
}

// Error implements error, for calls without the SDK.
func (r *apiError) Error() string { return r.message }

// refusalIn returns Stripe's own error in a client's error, nil if there is none. The SDK has a type for each version
// of the API.
func refusalIn(err error) *apiError {
	var own *apiError
	var v1 *sdk.Error
	var v2 *sdk.V2RawError
	var r apiError
	switch {
	case errors.As(err, &own):
		r = *own
	case errors.As(err, &v1):
		if v1.Type == "" && v1.Code == "" {
			return nil // v1 always has a type: this comes from a gateway
		}
		r = apiError{string(v1.Type), string(v1.Code), v1.Msg}
	case errors.As(err, &v2):
		r = apiError{"", v2.Code, v2.Message}
		if v2.Type != nil {
			r.kind = string(*v2.Type)
		}
	}
	if r == (apiError{}) {
		return nil
	}
	return &r
}

// read reports whether the response is Stripe's and readable.
func (a *response) read() bool { return a.taken || a.refusal != nil }

// code returns the code of Stripe's error, "" if there is none.
func (a *response) code() string {
	if a.refusal == nil {
		return ""
	}
	return a.refusal.code
}

// says reports whether the message of Stripe's error contains text.
func (a *response) says(text string) bool {
	return a.refusal != nil && strings.Contains(a.refusal.message, text)
}

// datedAhead reports whether the event's timestamp is ahead of Stripe's clock, as given by the response's Date header.
// It allows some slack, since that header has whole seconds, and may lag.
func (a *response) datedAhead() bool {
	const slack = 10 * time.Second
	date, err := http.ParseTime(a.header.Get("Date"))
	return err == nil && time.Unix(a.timestamp, 0).Sub(date) > slack
}

// requestID returns the id that Stripe's support asks for.
func (a *response) requestID() string { return sanitize.Truncate(a.header.Get("Request-Id"), 64) }

// limited returns which limiter caused a 429, "" if the response doesn't say.
func (a *response) limited() string { return a.header.Get("Stripe-Rate-Limited-Reason") }

// retryAdvised reports whether Stripe advises for or against a retry. It may do neither.
func (a *response) retryAdvised() (yes, no bool) {
	advice := a.header.Get("Stripe-Should-Retry")
	return advice == "true", advice == "false"
}

// detail describes the response for an operator.
func (a *response) detail() string {
	var b strings.Builder
	if a.status != 0 {
		b.WriteString("HTTP " + strconv.Itoa(a.status))
		if id := a.requestID(); id != "" {
			b.WriteString(" " + id)
		}
		if reason := a.limited(); reason != "" {
			b.WriteString(" " + reason)
		}
		b.WriteString(": ")
	}
	switch {
	case a.refusal != nil:
		b.WriteString(a.refusal.message)
	case a.status != 0 && a.err == nil:
		b.WriteString("the response doesn't confirm the event that weir sent")
	case a.err != nil:
		b.WriteString(a.err.Error())
	}
	return sanitize.Answer(b.String())
}
