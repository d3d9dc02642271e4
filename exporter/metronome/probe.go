package metronome

import (
	"context"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
)

var _ exporter.Probed = (*Exporter)(nil)

// Probe implements exporter.Probed. It sends a batch without events.
func (e *Exporter) Probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	return verdict.OfProbe(e.classify(e.post(ctx, []environment.Event{})))
}
