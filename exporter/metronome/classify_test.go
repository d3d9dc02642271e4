package metronome

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

func response(status int, header ...string) transmit.Response {
	a := transmit.Response{Sent: true, Status: status, Header: http.Header{}, Body: []byte("text")}
	if header != nil {
		a.Header.Set(header[0], header[1])
	}
	return a
}

func TestClassify(t *testing.T) {
	e := connect(t, "example.com")
	for _, tt := range []struct {
		response transmit.Response
		kind     exporter.Kind
		health   exporter.Health
		cost     machine.Cost
		code     string
		after    time.Duration // before jitter
	}{
		{transmit.Response{Err: context.Canceled}, exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled", 0},
		{transmit.Response{Err: io.EOF}, exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable", 0},
		{transmit.Response{Sent: true, Err: context.Canceled}, exporter.Retry, exporter.NotCalled, machine.Counted, "cancelled", 0},
		{transmit.Response{Sent: true, Err: context.DeadlineExceeded}, exporter.Retry, exporter.Unreachable, machine.Counted, "timeout", 0},
		{transmit.Response{Sent: true, Err: io.EOF}, exporter.Retry, exporter.Unreachable, machine.Counted, "connection_lost", 0},
		{response(200), exporter.Accepted, exporter.Healthy, machine.Counted, "http_200", 0},
		{response(200, "Content-Type", "text/html; charset=utf-8"), exporter.Retry, exporter.Unreachable, machine.Counted, "http_200", 0},
		{response(299), exporter.Retry, exporter.Unreachable, machine.Counted, "http_299", 0},
		{response(302), exporter.Retry, exporter.Unreachable, machine.Counted, "http_302", 0},
		{response(400), exporter.Rejected, exporter.Healthy, machine.Counted, "http_400", 0},
		{response(400, "Content-Type", "text/html"), exporter.Retry, exporter.Unreachable, machine.Counted, "http_400", 0},
		{response(401), exporter.Retry, exporter.Unauthorized, machine.Unsent, "http_401", 0},
		{response(403), exporter.Retry, exporter.Unauthorized, machine.Unsent, "http_403", 0},
		{response(404), exporter.Retry, exporter.Unreachable, machine.Counted, "http_404", 0},
		{response(413, "Retry-After", "5"), exporter.Rejected, exporter.Healthy, machine.Counted, "http_413", 0},
		{response(422), exporter.Rejected, exporter.Healthy, machine.Counted, "http_422", 0},
		{response(429), exporter.Retry, exporter.RateLimited, machine.Waived, "http_429", 30 * time.Second},
		{response(429, "Retry-After", "120"), exporter.Retry, exporter.RateLimited, machine.Waived, "http_429", 2 * time.Minute},
		{response(500), exporter.Retry, exporter.Unreachable, machine.Counted, "http_500", 0},
		{response(503, "Retry-After", "60"), exporter.Retry, exporter.Unreachable, machine.Counted, "http_503", time.Minute},
	} {
		o := e.classify(tt.response)
		if o.Kind != tt.kind || o.Health != tt.health || o.Cost != tt.cost || o.Code != tt.code || o.After < tt.after || o.After > 2*tt.after {
			t.Errorf("got %+v, want %+v", o, tt)
		}
	}
}
