package rabbitmq

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Exporter publishes items to one exchange. It is safe for concurrent use.
type Exporter struct {
	settings Settings
	idle     chan *link
	parked   atomic.Pointer[link] // tells when a server that took nothing takes messages again

	forbidsKeys atomic.Bool // the server has refused a routing key
}

var _ interface {
	exporter.Placed
	exporter.Scoped
	exporter.Coded
	exporter.Broker
} = (*Exporter)(nil)

// batch is the largest number of items in one call.
const batch = 100

// New returns an Exporter. It connects to nothing.
func New(s Settings) (*Exporter, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return &Exporter{settings: s, idle: make(chan *link, s.Concurrency)}, nil
}

// Limits implements exporter.Exporter.
func (e *Exporter) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: e.settings.Concurrency, Batch: batch, Timeout: e.settings.Timeout, Once: !e.settings.Repeat}
}

// Place implements exporter.Placed.
func (e *Exporter) Place() map[string]string {
	u, err := url.Parse(e.settings.URL)
	if err != nil {
		return nil // Validate refuses it
	}
	return map[string]string{"url": strings.ToLower(u.Host) + u.EscapedPath(), "exchange": e.settings.Exchange, "routing_key": e.settings.RoutingKey}
}

// Scope implements exporter.Scoped.
func (e *Exporter) Scope() machine.Scope {
	return e.settings.messages().Scope(e.settings.route().Scope())
}

// Deliver implements exporter.Exporter.
func (e *Exporter) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	outcomes := make([]exporter.Outcome, len(items))
	for i, r := range e.send(ctx, items) {
		outcomes[i] = e.settings.outcome(&items[i], r)
	}
	return outcomes
}

func (e *Exporter) send(ctx context.Context, items []machine.Item) []response {
	responses := make([]response, len(items))
	letters := make([]letter, 0, len(items))
	for i := range items {
		key, err := e.settings.routingKey(&items[i])
		responses[i] = response{err: err, own: e.settings.RoutingKey == "" || e.settings.route().Varies()}
		responses[i].content, responses[i].problem = e.settings.messages().Message(&items[i])
		if err == nil && responses[i].problem == nil {
			letters = append(letters, letter{&items[i], key, &responses[i]})
		}
	}
	l, err := e.take(ctx)
	if err != nil {
		for _, m := range letters {
			m.err = err
		}
		return responses
	}
	e.publish(ctx, l, letters)
	switch {
	case !slices.ContainsFunc(responses, response.open):
		e.keep(l)
	case l.blocked.Load():
		if old := e.parked.Swap(l); old != nil {
			old.cut()
		}
	default:
		l.cut()
	}
	return responses
}

// errBlocked means that the server takes no messages for now.
var errBlocked = errors.New("the server takes no messages, since its memory or disk is full: see its alarms")

// take returns an idle connection, or a new one. If ctx has ended, it returns the context's error.
func (e *Exporter) take(ctx context.Context) (*link, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if l := e.parked.Load(); l != nil {
		if l.blocked.Load() {
			return nil, errBlocked
		}
		if e.parked.CompareAndSwap(l, nil) {
			l.cut()
		}
	}
	for {
		select {
		case l := <-e.idle:
			if !l.channel.IsClosed() {
				return l, nil
			}
			l.cut()
		default:
			return dial(ctx, &e.settings)
		}
	}
}

// keep makes a connection available to other calls.
func (e *Exporter) keep(l *link) {
	select {
	case e.idle <- l:
	default:
		l.close()
	}
}

// Close closes the connections.
func (e *Exporter) Close() error {
	if l := e.parked.Swap(nil); l != nil {
		l.cut()
	}
	for {
		select {
		case l := <-e.idle:
			l.close()
		default:
			return nil
		}
	}
}
