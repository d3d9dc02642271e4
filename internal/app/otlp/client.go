package otlp

import (
	"bytes"
	"context"
	"fmt"
	"net/http"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/weir-relay/weir/internal/base/transmit"
)

// client posts spans. It stands in for otlptracehttp, which would link all of gRPC into weir, and take its address and
// credentials from the environment.
type client struct {
	url       string
	header    func() http.Header
	transport *http.Transport
}

func (*client) Start(context.Context) error { return nil }

func (c *client) Stop(context.Context) error {
	c.transport.CloseIdleConnections()
	return nil
}

func (c *client) UploadTraces(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	body, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: spans}) // the same bytes as ExportTraceServiceRequest
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = c.header()
	r.Header.Set("Content-Type", "application/x-protobuf")
	r.Header.Set("User-Agent", "weir")
	response := transmit.Do(c.transport, r)
	if response.Err == nil && response.Status/100 != 2 {
		return fmt.Errorf("the collector responds with %d %s", response.Status, http.StatusText(response.Status))
	}
	return response.Err
}
