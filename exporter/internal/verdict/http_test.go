package verdict

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

// Only a request that hasn't left gives its attempt back, and the first rule that covers a response decides.
func TestOfHTTP(t *testing.T) {
	rules := slices.Concat(NoResponse, HTTP{
		{Covers: Status(429), Kind: exporter.Retry, Health: exporter.RateLimited, Cost: machine.Waived},
		{Covers: Always[transmit.Response], Kind: exporter.Retry, Cost: machine.Counted},
	})
	for code, tt := range map[string]struct {
		response transmit.Response
		cost     machine.Cost
	}{
		"unreachable":     {transmit.Response{Err: context.DeadlineExceeded}, machine.Unsent},
		"timeout":         {transmit.Response{Sent: true, Err: context.DeadlineExceeded}, machine.Counted},
		"connection_lost": {transmit.Response{Sent: true, Err: io.EOF}, machine.Counted},
		"http_429":        {transmit.Response{Sent: true, Status: 429}, machine.Waived},
		"http_500":        {transmit.Response{Sent: true, Status: 500}, machine.Counted},
	} {
		o := OfHTTP(rules, tt.response, time.Minute)
		limited := code == "http_429"
		if o.Code != code || o.Cost != tt.cost || o.All != limited || (o.After >= time.Minute) != limited {
			t.Errorf("%s: got %+v", code, o)
		}
	}
	want := []string{"cancelled", "connection_lost", "own", "timeout", "unreachable"}
	if got := rules.Codes("own"); !slices.Equal(got, want) {
		t.Errorf("got the codes %v", got)
	}
}

// The detail quotes a response's body only if there is one.
func TestDetailOfAResponse(t *testing.T) {
	rules := HTTP{{Name: "trouble", Covers: Always[transmit.Response], Kind: exporter.Retry}}
	for body, want := range map[string]string{"": "trouble", "\n": "trouble", "no database": "trouble: no database"} {
		response := transmit.Response{Sent: true, Status: 503, Body: []byte(body)}
		if got := OfHTTP(rules, response, time.Minute).Detail; got != want {
			t.Errorf("body %q: got %q, want %q", body, got, want)
		}
	}
}
