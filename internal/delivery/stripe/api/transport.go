package api

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/base/transmit"
)

// keepIdle is how long a connection is kept without a call. Load balancers close idle ones after a minute, and many
// producers write once a minute: a call that crosses with the close would be lost.
const keepIdle = 50 * time.Second

// Call is what the HTTP layer saw of one request. The SDK hides it if it can't read the body.
type Call struct {
	Sent   bool // false: provably nothing of its body left
	Status int  // 0 if there was no response
	Header http.Header
	First  byte // of the response's body, after white space
	Cut    bool // the body reached the limit of its size
}

type callKey struct{}

// Observe returns a context, and the Call that records the request made with it.
func Observe(ctx context.Context) (context.Context, *Call) {
	c := &Call{}
	return context.WithValue(ctx, callKey{}, c), c
}

// observer sends requests that write only once, records them in their context's Call, and limits the size of responses.
type observer struct {
	next   http.RoundTripper
	proves bool // next reads a body only to send it, so an unread body wasn't sent
	clock  *clock
}

func newObserver(c Config, clock *clock) *observer {
	next := c.Transport
	if next == nil {
		next = transmit.NewTransport(transmit.Shared, keepIdle)
	}
	model, standard := next.(*http.Transport)
	if standard {
		next = transmit.NewPool(model)
	}
	return &observer{next: next, proves: standard, clock: clock}
}

const (
	maxPage     = 32 << 20  // bytes of a response to a read
	MaxResponse = 256 << 10 // and to a write, which is far more than Stripe sends
)

func (o *observer) RoundTrip(r *http.Request) (*http.Response, error) {
	c, _ := r.Context().Value(callKey{}).(*Call)
	if c == nil {
		c = &Call{}
	}
	c.Sent = true
	limit := int64(maxPage)
	var body *transmit.Body
	if r.Method != http.MethodGet {
		limit = MaxResponse
		size := length(r)
		r, body = transmit.Once(r)
		r.ContentLength = size
	}
	sent := time.Now()
	response, err := o.next.RoundTrip(r)
	if err != nil {
		c.Sent = !o.proves || !body.Withdraw()
		return nil, err
	}
	o.clock.read(response.Header, sent, time.Now())
	c.Status, c.Header = response.StatusCode, response.Header
	response.Body = &bounded{rest: io.LimitedReader{R: response.Body, N: limit}, Closer: response.Body, call: c}
	return response, nil
}

// length returns the length of a request's body. The SDK leaves it out, and a body in chunks takes a further write.
func length(r *http.Request) int64 {
	if r.ContentLength != 0 || r.GetBody == nil {
		return r.ContentLength
	}
	body, err := r.GetBody()
	if err != nil {
		return 0
	}
	defer body.Close()
	n, err := io.Copy(io.Discard, body)
	if err != nil {
		return 0
	}
	return n
}

type bounded struct {
	io.Closer
	rest io.LimitedReader
	call *Call
}

func (b *bounded) Read(p []byte) (int, error) {
	n, err := b.rest.Read(p)
	b.call.Cut = b.rest.N == 0
	if b.call.First == 0 {
		if text := bytes.TrimSpace(p[:n]); len(text) > 0 {
			b.call.First = text[0]
		}
	}
	return n, err
}
