package account

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Only the refusal of the unknown meter shows that Stripe answers, and takes the key.
func TestProbe(t *testing.T) {
	for status, works := range map[int]bool{400: true, 401: false, 403: false, 404: false, 429: false, 503: false} {
		a := accountAt(api.Config{Timeout: time.Minute, Transport: roundTrip(func(r *http.Request) (*http.Response, error) {
			body := io.NopCloser(strings.NewReader(`{"error":{"type":"invalid_request_error","message":"no"}}`))
			return &http.Response{StatusCode: status, Header: http.Header{}, Body: body, Request: r}, nil
		})})
		if err := a.Probe(t.Context()); (err == nil) != works {
			t.Errorf("HTTP %d: %v", status, err)
		}
	}
}
