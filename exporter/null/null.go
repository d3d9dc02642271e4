// Package null, for embedding, is an exporter that accepts everything and sends nothing, to measure the relay alone.
package null

import (
	"context"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Type returns the type of lanes that accept everything and send nothing.
func Type() exporter.Type {
	return exporter.Type{Name: "null", Settings: func() exporter.Settings { return &Settings{} }}
}

// Settings are empty.
type Settings struct{}

// Validate implements exporter.Settings.
func (*Settings) Validate() error { return nil }

// New implements exporter.Settings.
func (*Settings) New(exporter.Lane) (exporter.Exporter, error) { return Exporter{}, nil }

// Exporter accepts everything at once.
type Exporter struct{}

// Deliver accepts items.
func (Exporter) Deliver(_ context.Context, items []machine.Item) []exporter.Outcome {
	outcomes := make([]exporter.Outcome, len(items))
	for i := range outcomes {
		outcomes[i] = exporter.Outcome{Kind: exporter.Accepted}
	}
	return outcomes
}

// KeepsOrder implements exporter.Ordered: no item fails.
func (Exporter) KeepsOrder(lane exporter.Exporter) bool { return lane == Exporter{} }

// Limits allows a whole claim in one call, and any lease of more than a second.
func (Exporter) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: 4, Batch: 1000, Timeout: time.Second}
}
