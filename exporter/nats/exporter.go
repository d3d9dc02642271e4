package nats

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/singleflight"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
)

// Exporter publishes items to one stream. It is safe for concurrent use.
type Exporter struct {
	settings   Settings
	connecting singleflight.Group
	current    atomic.Pointer[connection] // nil before the first; it may have ended
	closed     atomic.Bool
}

var (
	_ exporter.Placed  = (*Exporter)(nil)
	_ exporter.Coded   = (*Exporter)(nil)
	_ exporter.Checked = (*Exporter)(nil)
)

// batch is how many items a call publishes at once. Each has its own message and outcome.
const batch = 100

// New returns an Exporter. It connects to nothing.
func New(s Settings) (*Exporter, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return &Exporter{settings: s}, nil
}

// Limits implements exporter.Exporter.
func (e *Exporter) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: e.settings.Concurrency, Batch: batch, Timeout: e.settings.Timeout}
}

// Place implements exporter.Placed. A stream of the same name on other servers, or one that was made anew, has another time of
// creation.
func (e *Exporter) Place() map[string]string {
	place := map[string]string{"stream": e.settings.Stream, "subject": e.settings.Subject}
	if c := e.current.Load(); c != nil {
		place["stream's creation"] = c.stream.Created.UTC().Format(time.RFC3339Nano)
	}
	return place
}

// Close ends the connection.
func (e *Exporter) Close() error {
	e.closed.Store(true)
	if c := e.current.Load(); c != nil {
		c.Close()
	}
	return nil
}

// Deliver implements exporter.Exporter.
func (e *Exporter) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	outcomes := make([]exporter.Outcome, len(items))
	var publishing crash.Group
	for i := range items {
		publishing.Go(func() { outcomes[i] = classify(&items[i], e.publish(ctx, &items[i])) })
	}
	publishing.Wait()
	return outcomes
}

// publish publishes an item once.
func (e *Exporter) publish(ctx context.Context, item *machine.Item) response {
	c, err := e.connected(ctx)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return response{err: err}
	}
	ack, err := c.js.PublishMsg(ctx, e.settings.message(item), jetstream.WithRetryAttempts(0))
	switch {
	case err != nil:
		return response{sent: true, err: because(c.Conn, err)}
	case ack.Stream != e.settings.Stream:
		return response{sent: true, err: fmt.Errorf("%w: it is from %.60q", jetstream.ErrInvalidJSAck, ack.Stream)}
	}
	return response{sent: true, ack: ack}
}
