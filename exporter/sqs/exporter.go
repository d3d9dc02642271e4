package sqs

import (
	"context"
	"strings"
	"sync"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/machine"
)

// Exporter sends items to the queues of one lane. It is safe for concurrent use.
type Exporter struct {
	settings Settings
	address  address
	route    route.Rule

	mu     sync.Mutex
	client *client // nil before the first call, and after the credentials were refused
}

var _ interface {
	exporter.Placed
	exporter.Scoped
	exporter.Coded
	exporter.Broker
} = (*Exporter)(nil)

// New returns an Exporter. It connects to nothing, and doesn't look for credentials.
func New(s Settings) (*Exporter, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return &Exporter{settings: s, address: s.address(), route: s.route()}, nil
}

// Limits implements exporter.Exporter.
func (e *Exporter) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: e.settings.Concurrency, Batch: maxMessages, Timeout: e.settings.Timeout, Once: !e.settings.Repeat}
}

// Place implements exporter.Placed. All of AWS's hosts in a region lead to the same queues.
func (e *Exporter) Place() map[string]string {
	server := e.address.region()
	if server == "" {
		_, server, _ = strings.Cut(strings.ToLower(e.address.endpoint), "://")
	}
	return map[string]string{"queue": server + "/" + e.address.account + "/" + e.address.name}
}

// Scope implements exporter.Scoped.
func (e *Exporter) Scope() machine.Scope { return e.settings.messages().Scope(e.route.Scope()) }

// Close closes the idle connections.
func (e *Exporter) Close() error {
	e.forget()
	return nil
}

// Deliver implements exporter.Exporter.
func (e *Exporter) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	outcomes := make([]exporter.Outcome, len(items))
	for open := e.prepare(items, outcomes); len(open) > 0; {
		var request []*entry
		request, open = pack(open)
		e.send(ctx, request)
	}
	for i := range items {
		outcomes[i] = outcomes[i].OrUncertain(&items[i], e.settings.Repeat)
	}
	return outcomes
}
