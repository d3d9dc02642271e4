package kafka

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Exporter sends items to the topics of one lane. It is safe for concurrent use.
type Exporter struct {
	settings Settings
	dial     func(ctx context.Context, network, address string) (net.Conn, error)

	mu   sync.Mutex
	idle []*producer // those whose last call succeeded
}

var _ interface {
	exporter.Placed
	exporter.Scoped
	exporter.Coded
	exporter.Ordered
	exporter.Checked
} = (*Exporter)(nil)

const dialTime = 5 * time.Second

// New returns an Exporter. It connects to nothing.
func New(s Settings) (*Exporter, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return &Exporter{settings: s, dial: (&net.Dialer{Timeout: dialTime}).DialContext}, nil
}

// Limits implements exporter.Exporter.
func (e *Exporter) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: e.settings.Concurrency, Batch: e.settings.Batch, Timeout: e.settings.Timeout, Once: !e.settings.Repeat}
}

// Place implements exporter.Placed.
func (e *Exporter) Place() map[string]string {
	brokers := slices.Sorted(slices.Values(e.settings.Brokers))
	return map[string]string{"brokers": strings.ToLower(strings.Join(brokers, ",")), "topic": e.settings.Topic}
}

// Scope implements exporter.Scoped.
func (e *Exporter) Scope() machine.Scope {
	return e.settings.messages().Scope(e.settings.route().Scope())
}

// Close closes the idle producers: all of them, after the last call.
func (e *Exporter) Close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, p := range e.idle {
		p.close()
	}
	e.idle = nil
	return nil
}

// Deliver implements exporter.Exporter.
func (e *Exporter) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	d, all := newDelivery(e, items)
	d.send(ctx, d.admit(ctx, d.compose(all)), false)
	for i := range items {
		if slices.Contains(noRoom, d.outcomes[i].Code) {
			d.outcomes[i] = d.outcomes[i].ForRoom(&items[i], e.settings.Repeat)
		}
		d.outcomes[i] = d.outcomes[i].OrUncertain(&items[i], e.settings.Repeat)
		d.outcomes[i] = d.messages[i].QuarantineTooLarge(d.outcomes[i], tooLarge...)
	}
	return d.outcomes
}

// KeepsOrder implements exporter.Ordered.
func (e *Exporter) KeepsOrder(lane exporter.Exporter) bool { return lane == e }

// take returns an idle producer, or a new one.
func (e *Exporter) take(ctx context.Context) (*producer, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	e.mu.Lock()
	if last := len(e.idle) - 1; last >= 0 {
		p := e.idle[last]
		e.idle = e.idle[:last]
		e.mu.Unlock()
		return p, nil
	}
	e.mu.Unlock()
	return e.connect(ctx)
}

func (e *Exporter) give(p *producer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.idle = append(e.idle, p)
}
