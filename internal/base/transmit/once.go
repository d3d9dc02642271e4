package transmit

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
)

// Once returns a copy of a request that goes out at most once.
//
// net/http repeats a request if a kept connection turns out to be dead, or if an HTTP/2 server says that it didn't
// process it; even a POST, if it has an Idempotency-Key. The provider may have taken the first one, and refuse the second for
// its rate or its key; that refusal would pass for the response to both. net/http can't repeat a request whose body it
// can't read again.
func Once(r *http.Request) (*http.Request, *Body) {
	body := &Body{ReadCloser: r.Body}
	if r.Body == nil {
		body.ReadCloser = http.NoBody
	}
	r = r.WithContext(r.Context()) // a copy: a RoundTripper must not change its request
	r.Body, r.GetBody = body, nil
	return r, body
}

// Body is a request's body that can prove that nothing of it was sent: what nobody has read can't have left.
type Body struct {
	io.ReadCloser
	fate atomic.Uint32 // untouched, then finally one of the others
}

const (
	untouched uint32 = iota
	begun
	withdrawn
)

var errWithdrawn = errors.New("the call has ended before its body was sent")

// Read implements io.Reader.
func (b *Body) Read(p []byte) (int, error) {
	if !b.fate.CompareAndSwap(untouched, begun) && b.fate.Load() == withdrawn {
		return 0, errWithdrawn
	}
	return b.ReadCloser.Read(p)
}

// Withdraw reports whether nothing was read, and then ensures that nothing will be: net/http may still be working on
// a request that it has given up. A nil body proves nothing.
func (b *Body) Withdraw() bool {
	return b != nil && b.fate.CompareAndSwap(untouched, withdrawn)
}
