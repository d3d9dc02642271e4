package kafka

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/dial"
	"github.com/weir-relay/weir/machine"
)

// Exporter sends items to the topics of one lane. It is safe for concurrent use.
type Exporter struct {
	settings Settings
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	cluster  *cluster

	producers producers
	waitlist  waitlist

	compressor   kgo.Compressor
	uncompressed atomic.Bool // a broker has refused compression, as Azure Event Hubs does
}

var _ interface {
	exporter.Placed
	exporter.Scoped
	exporter.Coded
	exporter.Ordered
	exporter.Checked
} = (*Exporter)(nil)

// New returns an Exporter. It connects to nothing.
func New(s Settings) (*Exporter, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	compressor, err := kgo.DefaultCompressor(kgo.SnappyCompression())
	if err != nil {
		return nil, fmt.Errorf("kafka: %w", err)
	}
	e := &Exporter{settings: s, dial: dial.AfterLookup(&net.Dialer{Timeout: connectTime}), compressor: compressor}
	e.cluster = newCluster(&e.settings, e.open)
	return e, nil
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

// Close closes all connections. Call it after the last Deliver.
func (e *Exporter) Close() error {
	e.cluster.close()
	return nil
}

// Deliver implements exporter.Exporter.
func (e *Exporter) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	d := newDelivery(e, items)
	d.compose()
	d.choosePartitions(ctx)
	d.sendAll(ctx)
	e.waitlist.postpone(d.outcomes, time.Now())
	d.awaitTopics()
	if slices.ContainsFunc(d.outcomes, func(o exporter.Outcome) bool { return o.Health == exporter.Unauthorized }) {
		e.cluster.distrustLogin()
	}
	for i := range items {
		d.outcomes[i] = d.outcomes[i].OrUncertain(&items[i], e.settings.Repeat)
		d.outcomes[i] = d.messages[i].QuarantineTooLarge(d.outcomes[i], tooLarge...)
	}
	return d.outcomes
}

// KeepsOrder implements exporter.Ordered.
func (e *Exporter) KeepsOrder(lane exporter.Exporter) bool { return lane == e }
