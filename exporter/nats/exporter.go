package nats

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/singleflight"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
)

// Exporter publishes items to one stream. It is safe for concurrent use.
type Exporter struct {
	options    []nats.Option // with which tests dial
	settings   Settings
	connecting singleflight.Group
	current    atomic.Pointer[connection] // nil before the first; it may have ended
	closed     atomic.Bool
	denials    denials
}

var _ interface {
	exporter.Placed
	exporter.Scoped
	exporter.Coded
	exporter.Checked
} = (*Exporter)(nil)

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

// Scope implements exporter.Scoped.
func (e *Exporter) Scope() machine.Scope {
	return e.settings.messages().Scope(e.settings.route().Scope())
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
		publishing.Go(func() { outcomes[i] = e.deliver(ctx, &items[i]) })
	}
	publishing.Wait()
	return outcomes
}

func (e *Exporter) deliver(ctx context.Context, item *machine.Item) exporter.Outcome {
	subject, listed := e.settings.route().Name(item)
	if !listed {
		return route.Unlisted(item)
	}
	content, problem := e.settings.content(item)
	if problem != nil {
		return problem.Outcome(item)
	}
	m := e.settings.message(subject, item, &content)
	r := e.publish(ctx, m)
	switch {
	case errors.Is(r.err, errNotTaken):
		return route.Hold(item, exporter.Healthy, codeNotTaken, fmt.Sprintf("%v %s: add it to the stream", r.err, m.Subject))
	case errors.Is(r.err, errForbidden):
		return route.Hold(item, exporter.Healthy, codeForbidden, fmt.Sprintf("%v %s: give weir's NATS user that permission",
			r.err, m.Subject))
	}
	return content.QuarantineTooLarge(classify(item, r))
}

// publish publishes a message once.
func (e *Exporter) publish(ctx context.Context, m *nats.Msg) response {
	c, err := e.connected(ctx)
	if err == nil {
		err = ctx.Err()
	}
	if err == nil && neverFits(m, c.stream) {
		if c, err = e.reread(ctx); err == nil && neverFits(m, c.stream) {
			err = fmt.Errorf("%w, which is %d", errNeverFits, c.stream.Config.MaxBytes)
		}
	}
	if err != nil {
		return response{err: err}
	}
	if e.settings.selects() {
		return e.publishSelected(ctx, c, m)
	}
	return e.send(ctx, c, m)
}

func (e *Exporter) send(ctx context.Context, c *connection, m *nats.Msg) response {
	ack, err := c.js.PublishMsg(ctx, m, jetstream.WithRetryAttempts(0))
	switch {
	case err != nil:
		return response{sent: true, err: because(c.Conn, err)}
	case ack.Stream != e.settings.Stream:
		return response{sent: true, err: fmt.Errorf("%w: it is from %.60q", jetstream.ErrInvalidJSAck, ack.Stream)}
	}
	return response{sent: true, ack: ack}
}
