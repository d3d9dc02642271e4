package transmit

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// If a call ended before its body was read, the body can't be sent any more.
func TestWithdrawnBody(t *testing.T) {
	r, body := Once(&http.Request{Method: http.MethodPost, Body: io.NopCloser(strings.NewReader("x"))})
	if r.GetBody != nil || !body.Withdraw() {
		t.Error("an unread body proves that nothing was sent")
	}
	if n, err := r.Body.Read(make([]byte, 1)); n != 0 || err == nil {
		t.Errorf("read %d bytes, %v, after it was withdrawn", n, err)
	}
	_, body = Once(&http.Request{Method: http.MethodPost, Body: io.NopCloser(strings.NewReader("x"))})
	body.Read(make([]byte, 1)) //nolint:errcheck // one byte is there
	if body.Withdraw() {
		t.Error("a body that was read may have been sent")
	}
}
